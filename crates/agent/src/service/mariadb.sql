-- The statements of the recipe `mariadb`. To change some, put their sections into a file and name it in the role's key `statements`.
-- They run with sql_log_bin = 0 in the schema paddock_agent, and end with two semicolons. Each result has one row at most.
-- The agent fills in the names in braces.

-- [install]
CREATE DATABASE IF NOT EXISTS paddock_agent;;
-- In memory, so that a restart ends the lease and changes `instance`.
CREATE TABLE IF NOT EXISTS paddock_agent.lease (
  id INT PRIMARY KEY, instance BIGINT NOT NULL, ticks BIGINT NOT NULL, until_tick BIGINT NOT NULL, until_ms BIGINT NOT NULL
) ENGINE = MEMORY;;
CREATE TABLE IF NOT EXISTS paddock_agent.unfinished_rebuild (id INT PRIMARY KEY) ENGINE = InnoDB;;

-- [user]
SET sql_log_bin = 1;;
CREATE OR REPLACE USER paddock_replication@'{host}' IDENTIFIED BY '{password}';;
GRANT REPLICATION SLAVE, BINLOG MONITOR, RELOAD, SELECT, SHOW VIEW, EVENT, TRIGGER ON *.* TO paddock_replication@'{host}';;
SET sql_log_bin = 0;;

-- [leased]
-- The count ends a lease when the clock runs slow, the clock when the machine was frozen.
-- Both limits are absolute, so a renewal that arrives late gains nothing.
EXISTS (SELECT 1 FROM lease WHERE ticks < until_tick AND UNIX_TIMESTAMP(SYSDATE(3)) * 1000 < until_ms)

-- [kill_clients]
-- A commit that waits for a lost standby or a full disk holds up read_only, and must never be acknowledged.
FOR client IN (
  SELECT id FROM information_schema.processlist
  WHERE NOT db <=> 'paddock_agent' AND command NOT IN ('Binlog Dump', 'Daemon') AND user NOT IN ('system user', 'unauthenticated user')
) DO
  BEGIN
    DECLARE CONTINUE HANDLER FOR 1094 BEGIN END;
    KILL CONNECTION client.id;
  END;
END FOR

-- [event]
CREATE OR REPLACE EVENT end_lease ON SCHEDULE EVERY 1 SECOND DO run: BEGIN
  DECLARE CONTINUE HANDLER FOR 1205 BEGIN END;
  SET sql_log_bin = 0, lock_wait_timeout = 0;
  IF @@read_only THEN
-- MariaDB 10.11.19 can crash if an event opens a MEMORY table while the server starts. A client shows that the start is over.
    IF (SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'MAX_USED_CONNECTIONS') = 0 THEN LEAVE run; END IF;
  END IF;
  UPDATE lease SET ticks = ticks + 1;
  IF @@read_only = 0 AND GET_LOCK('paddock_agent_event', 0) THEN
    WHILE @@read_only = 0 AND NOT {leased} DO
      {kill_clients};
      SET GLOBAL read_only = 1;
      DO SLEEP(0.002);
    END WHILE;
  END IF;
END;;

-- [watchdog]
-- Schedules, SLEEP and lock timeouts follow the wall clock, and stall when it is set back. This thread needs none of them: it waits for
-- the lock of the agent's connection, which ends with the agent or by wait_timeout. It then spins until an agent is back or the lease is over.
ALTER TABLE lease ADD IF NOT EXISTS scheduler BIGINT INVISIBLE, ADD IF NOT EXISTS until_uptime_ms BIGINT INVISIBLE;;
CREATE OR REPLACE EVENT watchdog ON SCHEDULE AT CURRENT_TIMESTAMP ON COMPLETION PRESERVE DO run: BEGIN
  DECLARE is_over BOOL DEFAULT FALSE;
  SET sql_log_bin = 0, lock_wait_timeout = 0, max_statement_time = 0;
  IF (@@read_only AND IS_FREE_LOCK('paddock_agent_alive')) OR NOT GET_LOCK('paddock_agent_watchdog', 0) THEN LEAVE run; END IF;
  WHILE NOT is_over DO
    DO RELEASE_LOCK('paddock_agent_alive'), BENCHMARK(10000, MD5(RAND()));
    IF GET_LOCK('paddock_agent_alive', 2) THEN BEGIN
      DECLARE CONTINUE HANDLER FOR SQLEXCEPTION SET is_over = TRUE;
      DECLARE CONTINUE HANDLER FOR 1205 BEGIN END;
      SET is_over = @@read_only OR NOT EXISTS (
        SELECT 1 FROM lease, information_schema.processlist AS thread WHERE thread.id = scheduler AND time_ms < until_uptime_ms
      );
    END; END IF;
  END WHILE;
  WHILE @@read_only = 0 DO BEGIN
    DECLARE CONTINUE HANDLER FOR 1205 DO BENCHMARK(10000, MD5(RAND()));
    {kill_clients};
    SET GLOBAL read_only = 1;
  END; END WHILE;
-- Before the other lock, so that no agent relies on a watchdog that is ending.
  DO RELEASE_LOCK('paddock_agent_watchdog');
END;;
FOR attempt IN 1..500 DO
  IF IS_FREE_LOCK('paddock_agent_watchdog') THEN DO SLEEP(0.004); END IF;
END FOR;;

-- [uptime]
-- The age of the scheduler's thread is measured with the monotonic clock.
SELECT id AS scheduler, FLOOR(time_ms) AS uptime_ms FROM information_schema.processlist
WHERE user = 'event_scheduler' AND command = 'Daemon' LIMIT 1;;

-- [arm]
-- Before each renew. Unless it gives `watched`, the agent starts the watchdog and repeats it.
SET SESSION wait_timeout = {idle_seconds};;
IF IF(IS_USED_LOCK('paddock_agent_alive') <=> CONNECTION_ID(), 1, GET_LOCK('paddock_agent_alive', 1)) THEN
  IF IS_USED_LOCK('paddock_agent_watchdog') THEN
    UPDATE lease SET scheduler = {scheduler}, until_uptime_ms = {until_uptime_ms} WHERE instance = {instance};
    SELECT 1 AS watched;
  END IF;
END IF;;

-- [disarm]
-- After demote.
SET SESSION wait_timeout = DEFAULT;;
DO RELEASE_LOCK('paddock_agent_alive');;

-- [position]
IF NOT EXISTS (SELECT 1 FROM lease) THEN INSERT INTO lease VALUES (1, {instance}, 0, 0, 0); END IF;;
SHOW SLAVE STATUS;;
SELECT CONCAT(@@gtid_binlog_state, ',', @@gtid_slave_pos) AS position, @@read_only + 0 AS read_only, @@server_id AS server_id,
  instance, ticks, FLOOR(UNIX_TIMESTAMP(SYSDATE(3)) * 1000) AS clock_ms, @@datadir AS data_dir, @@log_bin_basename AS binlog,
  EXISTS (SELECT 1 FROM unfinished_rebuild) AS unfinished_rebuild,
  EXISTS (SELECT 1 FROM mysql.event WHERE db = 'paddock_agent' AND status = 'ENABLED') AS has_event,
  @@rpl_semi_sync_slave_enabled + 0 AS acknowledges, @@pid_file AS pid_file
FROM lease;;
SELECT SUM(variable_name LIKE '%STATUS' AND variable_value = 'ON') AS synchronous,
  MAX(IF(variable_name LIKE '%CLIENTS', variable_value, '')) AS acknowledgers
FROM information_schema.global_status WHERE variable_name IN ('RPL_SEMI_SYNC_MASTER_STATUS', 'RPL_SEMI_SYNC_MASTER_CLIENTS');;

-- [check]
-- Lines that my.cnf lacks. Without sync-binlog a master could come back from a power cut with less than its standby has.
SELECT CONCAT_WS(' ', IF(@@log_bin, NULL, 'log-bin'), IF(@@log_slave_updates, NULL, 'log-slave-updates=1'),
  IF(@@gtid_strict_mode, NULL, 'gtid-strict-mode=1'), IF(@@event_scheduler = 'ON', NULL, 'event-scheduler=ON'),
  IF(@@sync_binlog = 1, NULL, 'sync-binlog=1'), IF(@@innodb_flush_log_at_trx_commit IN (1, 3), NULL, 'innodb-flush-log-at-trx-commit=1')
) AS missing;;

-- [detach]
-- The agent then waits until the relay log is applied.
STOP SLAVE IO_THREAD;;

-- [renew]
UPDATE lease SET until_tick = {until_tick}, until_ms = {until_ms} WHERE instance = {instance};;
-- With AFTER_SYNC one thread waits for a whole group of commits, and killing it would let the others through.
IF {synchronous} THEN
  SET GLOBAL rpl_semi_sync_master_timeout = 1000000000000, GLOBAL rpl_semi_sync_master_wait_no_slave = 1,
    GLOBAL rpl_semi_sync_master_wait_point = AFTER_COMMIT;
END IF;;
IF @@rpl_semi_sync_master_enabled <> {synchronous} THEN SET GLOBAL rpl_semi_sync_master_enabled = {synchronous}; END IF;;

-- [promote]
STOP SLAVE;;
RESET SLAVE ALL;;
-- The lock keeps a slow promote from overtaking the demote that follows it.
IF GET_LOCK('paddock_agent', 60) THEN
  IF {leased} THEN SET GLOBAL read_only = 0; END IF;
END IF;;
SELECT RELEASE_LOCK('paddock_agent') AS released, @@read_only + 0 AS read_only;;

-- [demote]
-- While this waits, the agent runs kill_clients on a second connection.
DO GET_LOCK('paddock_agent', 60);;
SET @was_on = @@read_only = 0 OR @@rpl_semi_sync_master_enabled;;
SET GLOBAL read_only = 1;;
IF {leased} THEN UPDATE lease SET until_tick = 0; END IF;;
IF @was_on THEN {kill_clients}; END IF;;
DO RELEASE_LOCK('paddock_agent');;

-- [follow]
-- CHANGE MASTER drops the relay log, so this standby is no longer the instance that was in step.
UPDATE lease SET instance = {instance};;
STOP SLAVE;;
SET GLOBAL rpl_semi_sync_master_enabled = 0, GLOBAL rpl_semi_sync_slave_enabled = {lossless},
  GLOBAL rpl_semi_sync_slave_kill_conn_timeout = 1, GLOBAL slave_net_timeout = 3;;
CHANGE MASTER TO MASTER_HOST = '{host}', MASTER_PORT = {port}, MASTER_USER = 'paddock_replication', MASTER_PASSWORD = '{password}',
  MASTER_CONNECT_RETRY = 1, MASTER_HEARTBEAT_PERIOD = 1, MASTER_USE_GTID = slave_pos, MASTER_DEMOTE_TO_SLAVE = 1;;
START SLAVE;;

-- [wipe]
-- Before a rebuild loads the holder's dump.
REPLACE INTO unfinished_rebuild VALUES (1);;
DELETE FROM lease;;
STOP SLAVE;;
RESET SLAVE ALL;;
{kill_clients};;
SET GLOBAL rpl_semi_sync_master_enabled = 0, GLOBAL event_scheduler = OFF, SESSION foreign_key_checks = 0;;
FOR old IN (
  SELECT schema_name FROM information_schema.schemata
  WHERE schema_name NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema', 'paddock_agent') AND schema_name NOT LIKE '#mysql50#%'
) DO
  EXECUTE IMMEDIATE CONCAT('DROP DATABASE `', REPLACE(old.schema_name, '`', '``'), '`');
END FOR;;
FOR reader IN (SELECT id FROM information_schema.processlist WHERE command = 'Binlog Dump') DO KILL CONNECTION reader.id; END FOR;;
RESET MASTER;;
SET GLOBAL gtid_slave_pos = '';;

-- [loaded]
-- The application's events must not run on a standby.
FOR job IN (SELECT db, name, definer FROM mysql.event WHERE db <> 'paddock_agent' AND status = 'ENABLED') DO
  EXECUTE IMMEDIATE CONCAT('ALTER EVENT `', REPLACE(job.db, '`', '``'), '`.`', REPLACE(job.name, '`', '``'), '` DISABLE ON SLAVE');
  UPDATE mysql.event SET definer = job.definer WHERE db = job.db AND name = job.name;
END FOR;;
FLUSH PRIVILEGES;;
RESET MASTER;;
SET GLOBAL gtid_binlog_state = '{position}';;
SET GLOBAL event_scheduler = ON;;
DELETE FROM unfinished_rebuild;;
