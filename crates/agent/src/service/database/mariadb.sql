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
-- Nobody can log in as this user. Its refusal tells a peer with a wrong password that this database is set up.
CREATE OR REPLACE USER paddock_marker@'{host}' IDENTIFIED BY '{marker}' ACCOUNT LOCK;;
SET sql_log_bin = 0;;

-- [grants]
SET sql_log_bin = 1;;
GRANT REPLICATION SLAVE, BINLOG MONITOR, SLAVE MONITOR, RELOAD, SELECT, SHOW VIEW, EVENT, TRIGGER ON *.* TO paddock_replication@'{host}';;
SET sql_log_bin = 0;;

-- [writable]
-- From MariaDB 12 on, read_only is a word, and each word is 0 as a number.
(CONCAT(@@read_only) IN ('0', 'OFF'))

-- [lease_variable]
@@global.init_slave

-- [lease_thread]
FROM information_schema.processlist WHERE id = CAST(SUBSTRING_INDEX(SUBSTRING_INDEX({lease_variable}, ' ', 5), ' ', -1) AS SIGNED)

-- [renewed]
-- Whether the lease from `extend` is valid. The age of the scheduler's thread ends it when the clock runs slow.
({has_lease} AND UNIX_TIMESTAMP(SYSDATE(3)) * 1000 < CAST(SUBSTRING_INDEX(SUBSTRING_INDEX({lease_variable}, ' ', 4), ' ', -1) AS SIGNED)
  AND NOT EXISTS (SELECT 1 {lease_thread}
    AND time_ms >= CAST(SUBSTRING_INDEX(SUBSTRING_INDEX({lease_variable}, ' ', 6), ' ', -1) AS SIGNED)))

-- [leased]
-- Whether the lease from `store_lease` is valid.
-- The count ends a lease when the clock runs slow, the clock when the machine was frozen.
-- Both limits are absolute, so a renewal that arrives late gains nothing.
EXISTS (SELECT 1 FROM lease WHERE ticks < until_tick AND UNIX_TIMESTAMP(SYSDATE(3)) * 1000 < until_ms)

-- [kill_clients]
-- A commit that waits for a lost standby or a full disk holds up read_only, and must never be acknowledged.
-- One thread waits for a whole group of commits. It is killed last, since its end lets the others through.
-- For the same reason, sessions that wait for a lock are killed before the backup that holds it.
FOR client IN (
  SELECT id FROM information_schema.processlist
  WHERE NOT db <=> 'paddock_agent' AND command NOT IN ('Binlog Dump', 'Daemon') AND user NOT IN ('system user', 'unauthenticated user')
  ORDER BY IFNULL(state, '') LIKE 'Waiting for semi-sync ACK%', IFNULL(state, '') NOT LIKE 'Waiting for % lock'
) DO
  BEGIN
    DECLARE CONTINUE HANDLER FOR 1094 BEGIN END;
    KILL CONNECTION client.id;
  END;
END FOR

-- [refusal]
'SIGNAL SQLSTATE ''45000'' SET MESSAGE_TEXT = ''paddock agent'';'

-- [refuse_clients]
-- Before kill_clients. A killed thread does not wait for the standby, and a new client's commit could join its group.
IF LOCATE({refusal}, @@init_connect) = 0 THEN SET GLOBAL init_connect = CONCAT({refusal}, @@init_connect); END IF

-- [admit_clients]
IF LOCATE({refusal}, @@init_connect) THEN SET GLOBAL init_connect = REPLACE(@@init_connect, {refusal}, ''); END IF

-- [stop_clients]
IF {writable} THEN {refuse_clients}; {kill_clients}; END IF;;

-- [stop_events]
-- read_only does not stop the events of an administrator. The agent parks them, and then starts the scheduler again.
BEGIN NOT ATOMIC
  SELECT HIGH_PRIORITY COUNT(*) INTO @enabled FROM mysql.event WHERE db <> 'paddock_agent' AND status = 'ENABLED';
  IF @enabled THEN SET GLOBAL event_scheduler = OFF; END IF;
END

-- [events]
-- With each probe. An event is parked if it is disabled only because this is no master.
-- Without HIGH_PRIORITY, this would queue behind the scheduler while a dump has locked the table.
SELECT HIGH_PRIORITY IFNULL(SUM(status = 'ENABLED'), 0) AS enabled_events, IFNULL(SUM(status LIKE '%SIDE_DISABLED'), 0) AS parked_events,
  SUM(CRC32(CONCAT(HEX(db), '.', HEX(name), modified, status))) AS events_checksum
FROM mysql.event WHERE db <> 'paddock_agent';;

-- [server_identity]
CRC32(CONCAT_WS(' ', HEX(@@hostname), @@port, HEX(@@datadir), @@global.server_id))

-- [identify]
-- With each probe.
SELECT {server_identity} AS identity;;

-- [write_locked]
BEGIN NOT ATOMIC
  DECLARE EXIT HANDLER FOR 1205 SELECT 1 AS write_locked;
  DECLARE CONTINUE HANDLER FOR 1146 BEGIN END;
  SET STATEMENT lock_wait_timeout = 0 FOR UPDATE lease SET id = id WHERE FALSE;
  SET STATEMENT lock_wait_timeout = 0 FOR UPDATE mysql.event SET db = db WHERE FALSE;
END;;

-- [scheduler]
SET GLOBAL event_scheduler = ON;;

-- [event]
-- A restarted agent recreates the event. Without STARTS it would run at once, and the extra tick would shorten the lease by a second.
CREATE OR REPLACE EVENT end_lease ON SCHEDULE EVERY 1 SECOND STARTS CURRENT_TIMESTAMP + INTERVAL 1 SECOND DO run: BEGIN
  DECLARE CONTINUE HANDLER FOR 1205 BEGIN END;
-- Backups contain this event, which must do nothing on the server that restores them.
  IF {server_identity} <> {identity} THEN LEAVE run; END IF;
  SET sql_log_bin = 0, lock_wait_timeout = 0;
  IF NOT {writable} THEN
-- MariaDB 10.11.19 can crash if an event opens a MEMORY table while the server starts. A client shows that the start is over.
    IF (SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'MAX_USED_CONNECTIONS') = 0 THEN LEAVE run; END IF;
  END IF;
  UPDATE lease SET ticks = ticks + 1;
  IF {writable} AND NOT {renewed} AND NOT {leased} AND GET_LOCK('paddock_agent_event', 0) THEN
    WHILE {writable} AND NOT {renewed} AND NOT {leased} DO
      {refuse_clients};
      {kill_clients};
      SET GLOBAL read_only = ON;
      DO SLEEP(0.002);
    END WHILE;
    {admit_clients};
    IF NOT {writable} THEN {stop_events}; END IF;
  END IF;
END;;

-- [watchdog]
-- Schedules, SLEEP and lock timeouts follow the wall clock, and stall when it is set back. This thread needs none of them: it waits for
-- the lock of the agent's connection, which ends with the agent or by wait_timeout. It then spins until an agent is back or the lease is over.
-- It opens no table until the server is read-only, so a backup cannot block it.
SET GLOBAL event_scheduler = ON;;
-- For custom sections that were written for version 0.6.0.
ALTER TABLE lease ADD IF NOT EXISTS scheduler BIGINT INVISIBLE, ADD IF NOT EXISTS until_uptime_ms BIGINT INVISIBLE;;
CREATE OR REPLACE EVENT watchdog ON SCHEDULE AT CURRENT_TIMESTAMP ON COMPLETION PRESERVE DO run: BEGIN
  DECLARE is_over BOOL DEFAULT FALSE;
  SET sql_log_bin = 0, lock_wait_timeout = 0, max_statement_time = 0;
  IF NOT {has_lease} OR (NOT {writable} AND IS_FREE_LOCK('paddock_agent_alive')) THEN LEAVE run; END IF;
  IF NOT GET_LOCK('paddock_agent_watchdog_2', 0) THEN LEAVE run; END IF;
-- The watchdog of version 0.6.0 holds only the following lock, and does not see renewals.
  WHILE NOT GET_LOCK('paddock_agent_watchdog', 0) DO BEGIN
    DECLARE predecessor BIGINT UNSIGNED DEFAULT IFNULL(IS_USED_LOCK('paddock_agent_watchdog'), 0);
    DECLARE CONTINUE HANDLER FOR 1094 BEGIN END;
    KILL CONNECTION predecessor;
    {admit_clients};
  END; END WHILE;
  WHILE NOT is_over DO BEGIN
    DECLARE CONTINUE HANDLER FOR SQLEXCEPTION SET is_over = TRUE;
    IF RELEASE_LOCK('paddock_agent_alive') THEN DO BENCHMARK(10000, MD5(RAND())); END IF;
    IF GET_LOCK('paddock_agent_alive', 0.5) THEN
      SET is_over = NOT {writable} OR NOT {renewed} OR NOT EXISTS (SELECT 1 {lease_thread});
    ELSE
      SET is_over = NOT {renewed};
    END IF;
  END; END WHILE;
  WHILE {writable} DO BEGIN
    DECLARE CONTINUE HANDLER FOR 1205 DO BENCHMARK(10000, MD5(RAND()));
    {refuse_clients};
    {kill_clients};
    SET GLOBAL read_only = ON;
  END; END WHILE;
  {admit_clients};
  {stop_events};
-- Before the other lock, so that no agent relies on a watchdog that is ending.
  DO RELEASE_LOCK('paddock_agent_watchdog'), RELEASE_LOCK('paddock_agent_watchdog_2');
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
  SELECT IS_USED_LOCK('paddock_agent_watchdog') OR IS_USED_LOCK('paddock_agent_watchdog_2') AS watched;
END IF;;

-- [disarm]
-- After demote.
{admit_clients};;
SET SESSION wait_timeout = DEFAULT;;
DO RELEASE_LOCK('paddock_agent_alive');;

-- [source]
SHOW SLAVE STATUS;;

-- [position]
-- The key is random, because a dump that is being loaded may be about to insert its own row.
IF NOT EXISTS (SELECT 1 FROM lease) THEN BEGIN
  DECLARE EXIT HANDLER FOR 1205 BEGIN END;
  SET STATEMENT lock_wait_timeout = 0 FOR INSERT INTO lease VALUES ({instance} DIV 2, {instance}, 0, 0, 0);
END; END IF;;
SHOW SLAVE STATUS;;
SELECT CONCAT(@@gtid_binlog_state, ',', @@gtid_slave_pos) AS position, {writable} AS writable, @@server_id AS server_id,
  IFNULL(instance, 0) AS instance, ticks,
  FLOOR(UNIX_TIMESTAMP(SYSDATE(3)) * 1000) AS clock_ms, @@datadir AS data_dir, @@log_bin_basename AS binlog,
  EXISTS (SELECT 1 FROM unfinished_rebuild) AS unfinished_rebuild,
  @@rpl_semi_sync_slave_enabled + 0 AS acknowledges, @@pid_file AS pid_file, @@log_bin_index AS binlog_index, @@gtid_slave_pos AS applied
FROM (SELECT 1) AS server LEFT JOIN lease ON TRUE LIMIT 1;;
SELECT HIGH_PRIORITY COUNT(*) > 0 AS has_event FROM mysql.event WHERE db = 'paddock_agent' AND status = 'ENABLED';;
SELECT SUM(variable_name LIKE '%STATUS' AND variable_value = 'ON') AS synchronous,
  MAX(IF(variable_name LIKE '%CLIENTS', variable_value, '')) AS acknowledgers,
  MAX(IF(variable_name LIKE 'THREADS%', variable_value, '0')) >= @@max_connections AS lacks_connections,
  SUM(IF(variable_name LIKE 'COM%', variable_value, '0')) AS account_changes
FROM information_schema.global_status
WHERE variable_name IN ('RPL_SEMI_SYNC_MASTER_STATUS', 'RPL_SEMI_SYNC_MASTER_CLIENTS', 'THREADS_CONNECTED',
  'COM_GRANT', 'COM_GRANT_ROLE', 'COM_REVOKE', 'COM_REVOKE_ALL', 'COM_REVOKE_ROLE', 'COM_ALTER_USER', 'COM_RENAME_USER', 'COM_DROP_USER',
  'COM_CREATE_PROCEDURE', 'COM_CREATE_FUNCTION', 'COM_ALTER_PROCEDURE', 'COM_ALTER_FUNCTION');;

-- [threads]
-- With each probe. The relay log is intact as long as one of the two replication threads keeps running.
SELECT MAX(IF(command = 'Slave_IO', id, 0)) AS receiver_thread, MAX(IF(command = 'Slave_SQL', id, 0)) AS applier_thread
FROM information_schema.processlist;;
SELECT UNIX_TIMESTAMP() - CAST(CAST(variable_value AS UNSIGNED) AS SIGNED) AS server_started
FROM information_schema.global_status WHERE variable_name = 'UPTIME';;

-- [copy_request]
-- With each probe: whether a peer waits for a physical copy.
SELECT @@event_scheduler AS scheduler_state, MAX(info) AS copy_request FROM information_schema.processlist
WHERE user = 'paddock_replication' AND info LIKE 'DO SLEEP(%paddock_copy %';;

-- [check]
-- The recipe cannot work without the lines in `missing`. Without those in `weak`, a power cut or a write on a standby can cost rows.
SELECT CONCAT_WS(' ', IF(@@log_bin, NULL, 'log-bin'), IF(@@log_slave_updates, NULL, 'log-slave-updates=1'),
  IF(@@event_scheduler = 'DISABLED', 'event-scheduler=OFF', NULL)
) AS missing, CONCAT_WS(' ', IF(@@gtid_strict_mode, NULL, 'gtid-strict-mode=1'),
  IF(@@sync_binlog = 1, NULL, 'sync-binlog=1'), IF(@@innodb_flush_log_at_trx_commit IN (1, 3), NULL, 'innodb-flush-log-at-trx-commit=1')
) AS weak, IF(@@global.tx_read_only, 'tx_read_only', '') AS forbids_writes, @@have_ssl <> 'YES' AS lacks_certificate;;

-- [set_option]
-- In `setup`, for each option in `weak`.
SET GLOBAL {assignment};;

-- [busy]
-- With each probe: the sessions that a planned switch waits for. Without a plugin, MariaDB does not tell who holds a lock, so a statement
-- that changes nothing tries whether one is held.
BEGIN NOT ATOMIC
  DECLARE EXIT HANDLER FOR 1205 SELECT 'a session holds a backup lock or the global read lock' AS locker, 1 AS lock_blocks_writes;
  SET STATEMENT lock_wait_timeout = 0 FOR DROP VIEW IF EXISTS paddock_agent.no_view;
END;;
{long_write};;

-- [processlist]
information_schema.processlist

-- [has_old_changes]
id IN (SELECT trx_mysql_thread_id FROM information_schema.innodb_trx
  WHERE trx_rows_modified > 0 AND trx_started <= CONVERT_TZ(NOW(), '+00:00', 'SYSTEM') - INTERVAL 2 SECOND)

-- [awaits_row_lock]
id IN (SELECT trx_mysql_thread_id FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT')

-- [committing]
state IN ('Commit', 'Commit_implicit', 'Writing to binlog')

-- [end_sessions]
-- On a standby that is about to be promoted, if its clients hold that up.
{kill_clients};;

-- [pause]
-- No longer run. The name is still accepted in a `statements` file.

-- [forget]
-- No longer run. The name is still accepted in a `statements` file.

-- [stop_applier]
-- The receiver keeps running. If both threads were stopped, the next start would drop the relay log with its acknowledged transactions.
STOP SLAVE SQL_THREAD;;

-- [keep_relay_log]
-- Before start_applier if both threads are stopped. With GTID positioning, which `follow` restores, the start would drop the relay log.
-- Parallel workers apply several domains out of order, so that no single offset is right.
IF @@slave_parallel_threads > 0 AND LOCATE(',', '{received}') THEN
  SIGNAL SQLSTATE '45000'
    SET MESSAGE_TEXT = 'starting replication would discard the relay log; bring the master back, or run promote --accept-loss';
END IF;;
CHANGE MASTER TO MASTER_USE_GTID = no, RELAY_LOG_FILE = '{file}', RELAY_LOG_POS = {offset};;

-- [start_applier]
START SLAVE SQL_THREAD;;

-- [lock_mend]
-- The server can continue a statement after its client has lost the connection. It releases this lock only when the session has ended.
IF GET_LOCK('paddock_agent_mend', 5) IS NOT TRUE THEN
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'an interrupted repair is still running';
END IF;;

-- [unlock_mend]
DO RELEASE_LOCK('paddock_agent_mend');;

-- [drop_errant]
-- Drops errant transactions that have changed no data. The host counts as diverged until `proven`.
-- The backup lock keeps transactions that the agent has not examined out of the discarded binary log.
SET SESSION lock_wait_timeout = 1;;
REPLACE INTO unfinished_rebuild VALUES (1);;
FOR reader IN (SELECT id FROM information_schema.processlist WHERE command = 'Binlog Dump') DO KILL CONNECTION reader.id; END FOR;;
BACKUP STAGE START;;
BACKUP STAGE BLOCK_COMMIT;;
IF @@gtid_binlog_state <> '{examined}' OR {writable} THEN
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'a session is still writing to this standby';
END IF;;
RESET MASTER;;
SET GLOBAL gtid_binlog_state = '{position}';;
BACKUP STAGE END;;
SET SESSION lock_wait_timeout = DEFAULT;;

-- [binlog_state]
SELECT @@gtid_binlog_state AS state;;

-- [demoted]
-- As paddock_replication, if the administrator cannot log in.
SELECT NOT {writable} AND IS_FREE_LOCK('paddock_agent') AS demoted, @@hostname AS hostname, @@pid_file AS pid_file;;

-- [adoption]
-- A peer is asked for this too.
SELECT {writable} AS writable, @@server_id AS server_id,
  CONCAT(@@gtid_binlog_state, ',', @@gtid_slave_pos) AS position, @@gtid_slave_pos AS applied,
  CONCAT_WS(' ', IF(@@log_bin, NULL, 'log-bin'), IF(@@log_slave_updates, NULL, 'log-slave-updates=1')) AS needs_restart;;

-- [record_adopted]
-- On the standby of an adopted pair: the GTIDs that the master had, including those that are missing from its binary log.
CREATE OR REPLACE SQL SECURITY INVOKER VIEW paddock_agent.adopted AS SELECT '{gtids}' AS gtids;;

-- [adopted]
-- With each probe.
BEGIN NOT ATOMIC
  DECLARE EXIT HANDLER FOR 1146 BEGIN END;
  SELECT gtids AS adopted FROM paddock_agent.adopted;
END;;

-- [audit]
-- Each minute. `filters` are the options by which a standby can miss a transaction, and `accounts` those that read_only does not stop.
SHOW MASTER STATUS;;
SELECT GROUP_CONCAT(LOWER(REPLACE(variable_name, '_', '-')) SEPARATOR ' ') AS filters FROM information_schema.global_variables
WHERE variable_name RLIKE '^REPLICATE_(WILD_)?(DO|IGNORE|REWRITE)_|^SLAVE_SKIP_ERRORS' AND variable_value NOT IN ('', 'OFF');;
SELECT @@version LIKE '10.10.%' AS super_bypasses;;
-- The bit is READ_ONLY ADMIN. Before 10.11, SUPER implies it. `via` is the role that has the privilege itself.
WITH RECURSIVE mighty (user, host, is_direct, via) AS (
  SELECT user, host, 1, user FROM mysql.global_priv
  WHERE CAST(JSON_VALUE(priv, '$.access') AS UNSIGNED) & IF(@@version LIKE '10.10.%', 1 << 33 | 1 << 15, 1 << 33)
  UNION SELECT holder.user, holder.host, 0, mighty.via
  FROM mysql.roles_mapping AS holder JOIN mighty ON holder.role = mighty.user AND mighty.host = ''
)
SELECT GROUP_CONCAT(user, '@', host, IF(is_direct, '', CONCAT(' via ', via)) ORDER BY user, host SEPARATOR ', ') AS accounts,
  -- A routine runs with its definer's privileges, whoever calls it.
  (SELECT COUNT(*) FROM mysql.proc AS routine JOIN mighty AS owner ON HEX(routine.definer) = HEX(CONCAT(owner.user, '@', owner.host))
    WHERE security_type = 'DEFINER' AND db NOT IN ('mysql', 'sys', 'paddock_agent')
      AND UPPER(CONVERT(body USING latin1)) RLIKE 'INSERT|UPDATE|DELETE|REPLACE|TRUNCATE|CREATE|DROP|ALTER|RENAME|EXECUTE|CALL'
  ) AS privileged_routines
FROM mighty JOIN mysql.global_priv USING (user, host)
-- The local accounts of the packages and of the agent are administrators by nature.
WHERE NOT (host IN ('localhost', '127.0.0.1', '::1', LOWER(@@hostname))
    AND (user IN ('root', 'mysql', 'debian-sys-maint') OR HEX(CONCAT(user, '@', host)) = HEX(CURRENT_USER())))
  AND (host <> '' OR user = 'PUBLIC')
  AND IFNULL(JSON_VALUE(priv, '$.account_locked'), '0') IN ('0', 'false');;

-- [facts]
-- What `setup` and a copy need to know. A peer is asked for them too, as paddock_replication.
SELECT @@version AS version, @@server_id AS server_id, @@gtid_domain_id AS domain, @@bind_address AS bind_address,
  CONCAT(@@gtid_binlog_state, ',', @@gtid_slave_pos) AS position, {writable} AS writable, @@datadir AS data_dir, @@pid_file AS pid_file,
  @@log_bin_index AS binlog_index, @@relay_log_index AS relay_index, @@rpl_semi_sync_slave_enabled + 0 AS acknowledges,
  (SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'RPL_SEMI_SYNC_MASTER_CLIENTS') AS acknowledgers,
  (SELECT COUNT(*) FROM mysql.user WHERE user = 'paddock_replication') AS users,
  (SELECT GROUP_CONCAT(host) FROM mysql.user WHERE user = 'paddock_replication') AS user_hosts,
  (SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = 'paddock_agent') AS own_tables,
  (SELECT IF(global_value_origin = 'SQL', 'unknown', global_value) FROM information_schema.system_variables
   WHERE variable_name = 'READ_ONLY') AS starts_read_only,
  CONCAT_WS(' ', IF(IFNULL(@@innodb_data_home_dir, '') IN ('', './', @@datadir), NULL, 'innodb-data-home-dir'),
    IF(IFNULL(@@innodb_log_group_home_dir, './') IN ('./', @@datadir), NULL, 'innodb-log-group-home-dir'),
    IF(IFNULL(@@innodb_undo_directory, './') IN ('./', @@datadir), NULL, 'innodb-undo-directory'),
    IF(@@aria_log_dir_path IN ('./', @@datadir), NULL, 'aria-log-dir-path'),
    IF(SUM(create_options LIKE '%DATA DIRECTORY%'), 'DATA DIRECTORY', NULL)) AS other_dirs,
  COUNT(*) AS user_tables, IFNULL(SUM(data_length + index_length), 0) AS bytes
FROM information_schema.tables WHERE table_schema NOT IN {own_schemas};;

-- [detach]
-- Before promote and follow. The agent then waits until the relay log is applied.
STOP SLAVE IO_THREAD;;

-- [store_lease]
-- Before promote. With each renewal only while an event that was written for version 0.6.0 runs.
UPDATE lease SET until_tick = {until_tick}, until_ms = {until_ms} WHERE instance = {instance};;
IF IS_USED_LOCK('paddock_agent_watchdog') THEN
  UPDATE lease SET scheduler = {scheduler}, until_uptime_ms = {until_uptime_ms} WHERE instance = {instance};
END IF;;

-- [renew]
-- With AFTER_SYNC no client sees a row before the standby has it.
IF {synchronous} THEN
  SET GLOBAL rpl_semi_sync_master_timeout = 1000000000000, GLOBAL rpl_semi_sync_master_wait_no_slave = 1,
    GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC;
END IF;;
IF @@rpl_semi_sync_master_enabled <> {synchronous} THEN SET GLOBAL rpl_semi_sync_master_enabled = {synchronous}; END IF;;

-- [promote]
STOP SLAVE;;
RESET SLAVE ALL;;
-- The lock keeps a slow promote from overtaking the demote that follows it.
IF GET_LOCK('paddock_agent', 60) THEN
  IF {leased} THEN {admit_clients}; SET GLOBAL read_only = OFF; END IF;
END IF;;
SELECT RELEASE_LOCK('paddock_agent') AS released, NOT {writable} AS read_only;;

-- [demote]
-- While this waits, the agent runs stop_clients on a second connection.
DO GET_LOCK('paddock_agent', 60);;
SET @was_on = {writable} OR @@rpl_semi_sync_master_enabled;;
SET GLOBAL read_only = ON;;
{stop_events};;
IF @was_on THEN {kill_clients}; END IF;;
IF {leased} THEN UPDATE lease SET until_tick = 0; END IF;;
DO RELEASE_LOCK('paddock_agent');;

-- [follow]
-- CHANGE MASTER drops the relay log, so this standby is no longer the instance that was in step.
UPDATE lease SET instance = {instance};;
STOP SLAVE;;
-- After a partition, a former master's dump thread can be blocked on a dead socket. If this host became master again, the standby's new
-- dump thread would wait for that thread, and no commit would be acknowledged.
FOR reader IN (SELECT id FROM information_schema.processlist WHERE command = 'Binlog Dump' AND user = 'paddock_replication') DO
  BEGIN
    DECLARE CONTINUE HANDLER FOR 1094 BEGIN END;
    KILL CONNECTION reader.id;
  END;
END FOR;;
SET GLOBAL rpl_semi_sync_master_enabled = 0, GLOBAL rpl_semi_sync_slave_enabled = {lossless},
  GLOBAL rpl_semi_sync_slave_kill_conn_timeout = 1, GLOBAL slave_net_timeout = 3;;
-- It goes on from its newest GTID in each domain. MASTER_DEMOTE_TO_SLAVE passes over one with another server id, as a replay leaves it.
SET @newest = (
  SELECT IFNULL(GROUP_CONCAT(gtid), '') FROM (
    SELECT gtid, ROW_NUMBER() OVER (
      PARTITION BY SUBSTRING_INDEX(gtid, '-', 1) ORDER BY CAST(SUBSTRING_INDEX(gtid, '-', -1) AS UNSIGNED) DESC, number) AS place
    FROM JSON_TABLE(CONCAT('["', REPLACE(CONCAT(@@gtid_slave_pos, ',', @@gtid_binlog_pos), ',', '","'), '"]'), '$[*]'
      COLUMNS (number FOR ORDINALITY, gtid VARCHAR(64) PATH '$')) AS gtids
    WHERE gtid <> '') AS ranked
  WHERE place = 1);;
SET GLOBAL gtid_slave_pos = @newest;;
CHANGE MASTER TO MASTER_HOST = '{host}', MASTER_PORT = {port}, MASTER_USER = 'paddock_replication', MASTER_PASSWORD = '{password}',
  MASTER_CONNECT_RETRY = 1, MASTER_HEARTBEAT_PERIOD = 1, MASTER_USE_GTID = slave_pos{tls};;
START SLAVE;;

-- [restored]
-- After the server has started with a physical copy, and before `loaded`.
STOP SLAVE;;
RESET SLAVE ALL;;
RESET MASTER;;
SET GLOBAL gtid_slave_pos = '{snapshot}';;
DELETE FROM lease;;

-- [checksums]
-- The proof of a dump: one result for each table. The first number counts the rows with a FLOAT that a dump would round.
START TRANSACTION READ ONLY, WITH CONSISTENT SNAPSHOT;;
SELECT BINLOG_GTID_POS(MAX(IF(variable_name LIKE '%FILE', variable_value, '')), MAX(IF(variable_name LIKE '%POSITION', variable_value, '')))
  AS snapshot
FROM information_schema.session_status WHERE variable_name LIKE 'BINLOG_SNAPSHOT_%';;
FOR found IN (
  SELECT table_schema AS db, table_name AS name, table_type AS kind FROM information_schema.tables
  WHERE table_schema NOT IN {own_schemas} AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')
) DO BEGIN
-- On MariaDB 11.8, the default collation cannot be compared with that of information_schema.
  DECLARE db, name VARCHAR(64) CHARACTER SET utf8mb3 COLLATE utf8mb3_general_ci;
  DECLARE rounded, hashes LONGTEXT CHARACTER SET utf8mb3 COLLATE utf8mb3_general_ci;
  SET db = found.db, name = found.name;
  SELECT GROUP_CONCAT(IF(data_type = 'float', CONCAT('CAST(CONCAT(', quoted, ') AS FLOAT) <> ', quoted), 'FALSE') SEPARATOR ' OR '),
    GROUP_CONCAT('IFNULL(MD5(', IF(data_type = 'float', CONCAT('CAST(', quoted, ' AS DOUBLE)'), quoted), '), 0)' ORDER BY ordinal_position)
  INTO rounded, hashes FROM (
    SELECT CONCAT('`', REPLACE(column_name, '`', '``'), '`') AS quoted, IF(is_generated = 'NEVER', data_type, '') AS data_type, ordinal_position
    FROM information_schema.columns WHERE table_schema = db AND table_name = name AND extra NOT LIKE 'VIRTUAL%'
  ) AS stored;
  EXECUTE IMMEDIATE CONCAT('SELECT CONCAT_WS('' '', COUNT(IF(', rounded, ', 1, NULL)), COUNT(*), ',
    'SUM(CAST(CONV(LEFT(MD5(CONCAT_WS('' '', ', hashes, ')), 15), 16, 10) AS UNSIGNED))) AS ',
    QUOTE(REGEXP_REPLACE(CONCAT(db, '.', name), '[[:cntrl:]]', '?')),
    ' FROM `', REPLACE(db, '`', '``'), '`.`', REPLACE(name, '`', '``'), '`', IF(found.kind = 'BASE TABLE', '', ' FOR SYSTEM_TIME ALL'));
END; END FOR;;
COMMIT;;

-- [wipe]
-- Before a rebuild loads the holder's dump.
REPLACE INTO unfinished_rebuild VALUES (1);;
DELETE FROM lease;;
DROP VIEW IF EXISTS adopted;;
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
FLUSH PRIVILEGES;;
RESET MASTER;;
SET GLOBAL gtid_binlog_state = '{position}';;

-- [proven]
DELETE FROM unfinished_rebuild;;
