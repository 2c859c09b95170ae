"""A schema with every column type and every kind of object, and a description of it that is equal only for equal databases."""
from testkit.machines.mariadb import Database

# Type and value. The numbers need all their digits.
COLUMNS = [
    ("TINYINT", "-128"), ("SMALLINT UNSIGNED", "65535"), ("MEDIUMINT", "-8388608"), ("INT", "2147483647"),
    ("BIGINT UNSIGNED", "18446744073709551615"), ("DECIMAL(65,30)", "12345678901234567890123456789012345.123456789012345678901234567891"),
    ("DOUBLE", "0.1e0 + 0.2e0"), ("BIT(64)", "0x80000000000000ff"), ("DATE", "'1000-01-01'"), ("TIME(6)", "'-838:59:58.999999'"),
    ("DATETIME(6)", "'9999-12-31 23:59:59.999999'"), ("TIMESTAMP(6) NULL", "'2026-10-25 00:30:00.000001'"), ("YEAR", "2155"),
    ("CHAR(4) CHARACTER SET latin1", "'é'"), ("VARCHAR(20) CHARACTER SET utf8mb4", r"'🐎 ''\\\0\n '"), ("BINARY(3)", "0x00ff"),
    ("VARBINARY(9)", "0xc328"), *((f"{size}BLOB", "0x00ff27") for size in ("TINY", "", "MEDIUM", "LONG")),
    *((f"{size}TEXT CHARACTER SET utf16", "'ß€'") for size in ("TINY", "", "MEDIUM", "LONG")), ("ENUM('a', '1', '')", "3"),
    ("SET('a', 'b', 'c')", "'a,c'"), ("JSON", """'{"a": [1.5e300, 18446744073709551615, null]}'"""), ("POINT", "POINT(0.1e0, 1e-300)"),
    *((kind.split("(")[0], f"ST_GeomFromText('{kind}')") for kind in (
        "LINESTRING(0 0,1 1)", "POLYGON((0 0,1 0,1 1,0 0))", "MULTIPOINT(0 0,1 1)", "MULTILINESTRING((0 0,1 1))",
        "MULTIPOLYGON(((0 0,1 0,1 1,0 0)))", "GEOMETRYCOLLECTION(POINT(1 1))")), ("GEOMETRY", "POINT(1, 2)"),
]
MARIADB_COLUMNS = [("UUID", "'123e4567-e89b-12d3-a456-426614174000'"), ("INET4", "'192.0.2.1'"), ("INET6", "'2001:db8::1'")]
FLOATS = "CREATE TABLE shop.meter (id INT PRIMARY KEY, reading FLOAT); INSERT INTO shop.meter VALUES (1, 1234567), (2, 52.520008)"
OBJECTS = """
CREATE TABLE made (id INT AUTO_INCREMENT PRIMARY KEY, a INT, twice INT AS (a * 2) VIRTUAL, thrice INT AS (a * 3) STORED,
  hidden INT DEFAULT 7 INVISIBLE) AUTO_INCREMENT = 40;
CREATE TABLE `odd ``name'` (`a``b` INT PRIMARY KEY) PARTITION BY HASH (`a``b`) PARTITIONS 2;
CREATE TRIGGER noted AFTER INSERT ON made FOR EACH ROW INSERT INTO `odd ``name'` VALUES (NEW.id);
INSERT INTO made (a) VALUES (1), (NULL);
CREATE VIEW seen AS SELECT twice FROM made;
CREATE FUNCTION half(x INT) RETURNS INT DETERMINISTIC RETURN x DIV 2;
CREATE PROCEDURE emptied() DELETE FROM made;
CREATE ROLE reader; GRANT SELECT ON shop.* TO reader;
CREATE USER clerk@'192.0.2.%' IDENTIFIED BY 'Clerk-1'; GRANT reader TO clerk@'192.0.2.%'; GRANT UPDATE (a) ON made TO clerk@'192.0.2.%';
GRANT EXECUTE ON PROCEDURE emptied TO clerk@'192.0.2.%';
CREATE DATABASE unused;
CREATE TABLE beats (id INT AUTO_INCREMENT PRIMARY KEY, server INT);
CREATE EVENT retired ON SCHEDULE EVERY 1 SECOND DISABLE DO INSERT INTO beats (server) VALUES (0);
SET NAMES latin1, sql_mode = 'ANSI_QUOTES', time_zone = '+05:30';
CREATE DEFINER = clerk@'192.0.2.%' EVENT yearly ON SCHEDULE EVERY 1 YEAR STARTS '2037-01-01' COMMENT 'kept' DO SET @done = 1
"""
MARIADB_OBJECTS = """
CREATE TABLE price (id INT PRIMARY KEY, cents INT) WITH SYSTEM VERSIONING;
INSERT INTO price VALUES (1, 10); UPDATE price SET cents = 20; UPDATE price SET cents = 30;
CREATE TABLE plain (id INT PRIMARY KEY) ENGINE = MyISAM; INSERT INTO plain VALUES (1);
CREATE SEQUENCE tickets NOCACHE; DO NEXTVAL(tickets)
"""
# The parts of a definition that do not say where it runs or when it has run.
DEFINITIONS = """
SELECT routine_name, routine_definition, definer, sql_mode FROM information_schema.routines WHERE routine_schema = 'shop' ORDER BY 1;
SELECT trigger_name, action_statement, definer, sql_mode FROM information_schema.triggers WHERE trigger_schema = 'shop';
SELECT event_name, event_definition, definer, sql_mode, time_zone, starts, interval_field, event_comment, character_set_client,
  collation_connection FROM information_schema.events WHERE event_schema = 'shop' ORDER BY 1;
SHOW CREATE VIEW seen; SHOW CREATE DATABASE unused; SHOW CREATE TABLE every; SHOW CREATE TABLE made; SHOW CREATE TABLE `odd ``name'`;
SHOW GRANTS FOR clerk@'192.0.2.%'; SHOW GRANTS FOR reader; SELECT HEX(authentication_string) FROM mysql.user WHERE user = 'clerk';
SELECT *, hidden FROM made; SELECT * FROM `odd ``name'` ORDER BY 1; SELECT half(8)
"""


def columns(host: Database) -> list[tuple[str, str]]:
    return COLUMNS + (MARIADB_COLUMNS if host.recipe == "mariadb" else [])


def fill(host: Database, has_floats: bool = True) -> None:
    types = ", ".join(f"c{number} {kind}" for number, (kind, _) in enumerate(columns(host)))
    values = ", ".join(value for _, value in columns(host))
    table = f"CREATE TABLE every (id INT PRIMARY KEY, {types}); INSERT INTO every VALUES (1, {values}); INSERT INTO every (id) VALUES (2)"
    parts = ["USE shop", table, FLOATS if has_floats else "", MARIADB_OBJECTS if host.recipe == "mariadb" else "", OBJECTS]
    host.load(";".join(filter(None, parts)))


def describe(host: Database, has_floats: bool = True) -> list[str]:
    values = ", ".join(f"HEX(CAST(c{number} AS BINARY))" for number in range(len(columns(host))))
    parts = ["USE shop", f"SELECT {values} FROM every", DEFINITIONS]
    parts += ["SELECT CAST(reading AS DOUBLE) FROM meter"] * has_floats
    if host.recipe == "mariadb":
        parts += ["SELECT *, row_start, row_end FROM price FOR SYSTEM_TIME ALL ORDER BY cents", "SELECT * FROM plain, tickets"]
    return host.sql(";".join(parts)).splitlines()
