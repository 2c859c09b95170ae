-- The statements of the recipe `mysql`. To change some, put their sections into a file and name it in the role's key `statements`.
-- They run with sql_log_bin = 0 in the schema paddock_agent, and end with two semicolons. Each result has one row at most.
-- The agent fills in the names in braces.
-- MySQL has IF and loops only in stored programs, and nothing can be stored under super_read_only.

-- [unlock]
-- Lets the agent write. read_only still stops the application, but not its events.
-- The lock keeps a slow promote from overtaking the demote that follows it.
DO GET_LOCK('paddock_agent', 60);;
SET GLOBAL event_scheduler = IF(@@read_only, 'OFF', @@event_scheduler);;
SET GLOBAL super_read_only = OFF;;

-- [lock]
-- After unlock. A master stays writable.
SET GLOBAL super_read_only = @@read_only;;
DO RELEASE_LOCK('paddock_agent');;

-- [install]
-- After a change here or in `leased`, run `paddock agent setup` again.
CREATE DATABASE IF NOT EXISTS paddock_agent;;
-- Not MEMORY: MySQL would write the loss of its rows into the binary log after each start.
CREATE TABLE IF NOT EXISTS paddock_agent.lease (id INT PRIMARY KEY, from_ms BIGINT NOT NULL, until_ms BIGINT NOT NULL) ENGINE = InnoDB;;
USE paddock_agent;;
DROP PROCEDURE IF EXISTS kill_clients;;
CREATE PROCEDURE kill_clients() BEGIN
  DECLARE client BIGINT UNSIGNED;
  DECLARE clients CURSOR FOR SELECT id FROM {processlist}
    WHERE NOT db <=> 'paddock_agent' AND command NOT IN ('Binlog Dump', 'Binlog Dump GTID', 'Daemon')
      AND user NOT IN ('system user', 'unauthenticated user', 'paddock_replication');
  DECLARE CONTINUE HANDLER FOR 1094 BEGIN END;
  DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
  OPEN clients;
  LOOP
    FETCH clients INTO client;
    KILL CONNECTION client;
  END LOOP;
END;;
DROP PROCEDURE IF EXISTS stop_clients;;
-- A killed commit goes on waiting for the standby. It is let go when no client can hear of it, and offline_mode keeps new clients out.
CREATE PROCEDURE stop_clients() IF NOT @@read_only THEN
  IF (SELECT variable_value FROM performance_schema.global_status WHERE variable_name = 'Rpl_semi_sync_source_wait_sessions') > 0 THEN
    SET GLOBAL offline_mode = ON;
    CALL kill_clients();
-- A server without the plugin could not restore a procedure that names the variable directly.
    PREPARE release_commits FROM 'SET GLOBAL rpl_semi_sync_source_enabled = OFF';
    EXECUTE release_commits;
  ELSE
    CALL kill_clients();
  END IF;
END IF;;
DROP PROCEDURE IF EXISTS promote;;
CREATE PROCEDURE promote() BEGIN
  IF {leased} THEN SET GLOBAL offline_mode = OFF, GLOBAL read_only = OFF; END IF;
  IF IS_FREE_LOCK('paddock_agent_watchdog') THEN SET GLOBAL super_read_only = ON; END IF;
END;;
DROP PROCEDURE IF EXISTS demote;;
CREATE PROCEDURE demote() BEGIN
  DECLARE was_on BOOL DEFAULT NOT @@read_only OR EXISTS (
    SELECT 1 FROM performance_schema.global_variables WHERE variable_name = 'rpl_semi_sync_source_enabled' AND variable_value = 'ON');
  SET GLOBAL super_read_only = ON;
  IF was_on THEN CALL kill_clients(); END IF;
END;;
DROP PROCEDURE IF EXISTS await_watchdog;;
CREATE PROCEDURE await_watchdog() BEGIN
  DECLARE attempt INT DEFAULT 0;
  WHILE attempt < 500 AND IS_FREE_LOCK('paddock_agent_watchdog') DO SET attempt = attempt + 1 + SLEEP(0.004); END WHILE;
END;;

-- [user]
SET sql_log_bin = 1;;
DROP USER IF EXISTS paddock_replication@'{host}', paddock_marker@'{host}';;
CREATE USER paddock_replication@'{host}' IDENTIFIED BY '{password}' PASSWORD EXPIRE NEVER;;
-- Nobody can log in as this user. Its refusal tells a peer with a wrong password that this database is set up.
CREATE USER paddock_marker@'{host}' IDENTIFIED BY '{marker}' ACCOUNT LOCK;;
SET sql_log_bin = 0;;

-- [grants]
-- SESSION_VARIABLES_ADMIN is for the section `inject`.
SET sql_log_bin = 1;;
GRANT REPLICATION SLAVE, REPLICATION CLIENT, BACKUP_ADMIN, SESSION_VARIABLES_ADMIN, SELECT, EVENT ON *.* TO paddock_replication@'{host}';;
SET sql_log_bin = 0;;

-- [lease_variable]
@@global.init_replica

-- [renewed]
-- Whether the lease from `extend` is valid.
({has_lease} AND UNIX_TIMESTAMP(SYSDATE(3)) * 1000 < CAST(SUBSTRING_INDEX(SUBSTRING_INDEX({lease_variable}, ' ', 4), ' ', -1) AS SIGNED))

-- [leased]
-- Whether the lease from `store_lease` is valid.
-- Both limits are absolute, so a renewal that arrives late gains nothing. A clock that is set back before the renewal ends the lease.
EXISTS (SELECT 1 FROM lease WHERE UNIX_TIMESTAMP(SYSDATE(3)) * 1000 BETWEEN from_ms AND until_ms)

-- [watchdog]
-- Schedules, SLEEP and lock timeouts follow the wall clock, and stall when it is set back. So this thread also waits for the lock of the
-- agent's connection, which ends with the agent or by wait_timeout. It then spins until an agent is back or the lease is over.
-- It opens no table that a backup can lock.
SET GLOBAL event_scheduler = ON;;
DROP EVENT IF EXISTS watchdog;;
CREATE EVENT watchdog ON SCHEDULE AT CURRENT_TIMESTAMP ON COMPLETION PRESERVE DO run: BEGIN
  DECLARE is_over BOOL DEFAULT FALSE;
  SET sql_log_bin = 0, lock_wait_timeout = 1, transaction_isolation = 'READ-COMMITTED';
  IF NOT {has_lease} OR NOT GET_LOCK('paddock_agent_watchdog_2', 0) THEN LEAVE run; END IF;
-- The watchdog of version 0.6.0 holds only the following lock, and does not see renewals.
  WHILE NOT GET_LOCK('paddock_agent_watchdog', 0) DO BEGIN
    DECLARE predecessor BIGINT UNSIGNED DEFAULT IFNULL(IS_USED_LOCK('paddock_agent_watchdog'), 0);
    DECLARE CONTINUE HANDLER FOR 1094 BEGIN END;
    KILL CONNECTION predecessor;
    SET GLOBAL offline_mode = OFF;
  END; END WHILE;
  WHILE NOT is_over DO BEGIN
    DECLARE CONTINUE HANDLER FOR SQLEXCEPTION SET is_over = TRUE;
    IF GET_LOCK('paddock_agent_alive', 1) THEN
      SET is_over = @@super_read_only OR NOT {renewed}
        OR UNIX_TIMESTAMP(SYSDATE(3)) * 1000 < CAST(SUBSTRING_INDEX(SUBSTRING_INDEX({lease_variable}, ' ', 3), ' ', -1) AS SIGNED);
      DO RELEASE_LOCK('paddock_agent_alive'), BENCHMARK(1000000, RAND());
    ELSE
      SET is_over = NOT {renewed};
    END IF;
  END; END WHILE;
-- Before the test of super_read_only, so that neither a promote nor an agent relies on a watchdog that is ending.
  DO RELEASE_LOCK('paddock_agent_watchdog'), RELEASE_LOCK('paddock_agent_watchdog_2');
-- super_read_only reads as on while another thread still waits to set it.
  WHILE NOT (@@super_read_only AND @@read_only) DO BEGIN
    DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
    CALL stop_clients();
    SET GLOBAL super_read_only = ON;
    IF @@read_only THEN SET GLOBAL offline_mode = OFF; END IF;
  END; END WHILE;
END;;
CALL await_watchdog();;

-- [arm]
-- Before each renew. Unless it gives `watched`, the agent starts the watchdog and repeats it.
SET SESSION wait_timeout = {idle_seconds};;
SELECT IF(IS_USED_LOCK('paddock_agent_alive') <=> CONNECTION_ID(), 1, GET_LOCK('paddock_agent_alive', 1))
  AND (IS_USED_LOCK('paddock_agent_watchdog') OR IS_USED_LOCK('paddock_agent_watchdog_2')) AS watched;;

-- [disarm]
-- After demote.
SET GLOBAL offline_mode = OFF;;
SET SESSION wait_timeout = DEFAULT;;
DO RELEASE_LOCK('paddock_agent_alive');;

-- [source]
SHOW REPLICA STATUS FOR CHANNEL '';;

-- [status_locked]
-- Before each probe of a standby. While a dump has locked these tables, SHOW REPLICA STATUS would hang, and block the receiver too.
SELECT @@read_only AND EXISTS (
  SELECT 1 FROM performance_schema.metadata_locks JOIN performance_schema.threads ON thread_id = owner_thread_id
  WHERE object_schema = 'mysql' AND object_name = 'slave_relay_log_info' AND name = 'thread/sql/one_connection'
    AND thread_id IN (SELECT owner_thread_id FROM performance_schema.metadata_locks WHERE object_name = 'slave_worker_info')
) AS status_locked, UNIX_TIMESTAMP() - CAST(CAST(variable_value AS UNSIGNED) AS SIGNED) AS server_started
FROM performance_schema.global_status WHERE variable_name = 'Uptime';;

-- [position]
SHOW REPLICA STATUS FOR CHANNEL '';;
-- `instance` changes with each start of the server or of the applier, since either may drop the relay log.
SELECT @@gtid_executed AS position, NOT @@read_only AS writable, CRC32(@@server_uuid) AS server_id,
  CRC32(CONCAT_WS(' ', UNIX_TIMESTAMP() - CAST(CAST(variable_value AS UNSIGNED) AS SIGNED), (
    SELECT MIN(thread_id) FROM performance_schema.replication_applier_status_by_worker WHERE channel_name = ''
  ))) AS instance,
  FLOOR(UNIX_TIMESTAMP(SYSDATE(3)) * 1000) AS clock_ms, @@datadir AS data_dir, @@log_bin_basename AS binlog,
  @@rpl_semi_sync_replica_enabled AS acknowledges, @@pid_file AS pid_file, @@log_bin_index AS binlog_index
FROM performance_schema.global_status WHERE variable_name = 'Uptime';;
SELECT SUM(variable_name LIKE '%status' AND variable_value = 'ON') AS synchronous,
  MAX(IF(variable_name LIKE '%clients', variable_value, '')) AS acknowledgers,
  MAX(IF(variable_name LIKE 'Threads%', variable_value, '0')) >= @@max_connections AS lacks_connections
FROM performance_schema.global_status
WHERE variable_name IN ('Rpl_semi_sync_source_status', 'Rpl_semi_sync_source_clients', 'Threads_connected');;

-- [threads]
-- With each probe. The relay log is intact as long as one of the two replication threads keeps running.
SELECT UNIX_TIMESTAMP() - CAST(CAST(variable_value AS UNSIGNED) AS SIGNED) AS server_started,
  (SELECT thread_id FROM performance_schema.replication_connection_status WHERE channel_name = '') AS receiver_thread,
  (SELECT MIN(thread_id) FROM performance_schema.replication_applier_status_by_worker WHERE channel_name = '') AS applier_thread
FROM performance_schema.global_status WHERE variable_name = 'Uptime';;

-- [check]
-- The recipe cannot work without the lines in `missing`. Without those in `weak`, a power cut can take rows that were acknowledged.
SELECT CONCAT_WS(' ', IF(@@log_bin, NULL, 'log-bin'), IF(@@log_replica_updates, NULL, 'log-replica-updates=1'),
  IF(@@gtid_mode = 'ON', NULL, 'gtid-mode=ON enforce-gtid-consistency=ON'), IF(@@event_scheduler = 'DISABLED', 'event-scheduler=ON', NULL),
  IF(@@performance_schema, NULL, 'performance-schema=ON'),
  IF(SUM(plugin_name = 'rpl_semi_sync_source'), NULL, 'plugin-load-add=semisync_source.so'),
  IF(SUM(plugin_name = 'rpl_semi_sync_replica'), NULL, 'plugin-load-add=semisync_replica.so'),
  IF(SUM(plugin_name = 'clone'), NULL, 'plugin-load-add=mysql_clone.so')
) AS missing,
CONCAT_WS(' ', IF(@@sync_binlog = 1, NULL, 'sync-binlog=1'),
  IF(@@innodb_flush_log_at_trx_commit = 1, NULL, 'innodb-flush-log-at-trx-commit=1')) AS weak,
IF(@@global.transaction_read_only, 'transaction_read_only', '') AS forbids_writes,
GROUP_CONCAT(IF(plugin_name IN ('rpl_semi_sync_master', 'rpl_semi_sync_slave'), plugin_name, NULL)) AS old_plugins, @@version AS version
FROM information_schema.plugins WHERE plugin_status = 'ACTIVE';;

-- [set_option]
-- In `setup`, for each option in `weak`.
SET PERSIST {assignment};;

-- [persisted]
-- With each probe. What SET PERSIST has written wins over my.cnf at the next start.
SELECT IFNULL(SUM(variable_value NOT IN ('ON', '1')), 0) * @@persisted_globals_load AS persists_writable,
  IFNULL(SUM(variable_name = 'super_read_only' AND variable_value IN ('ON', '1')), 0) * @@persisted_globals_load AS persists_read_only
FROM performance_schema.persisted_variables WHERE variable_name IN ('read_only', 'super_read_only');;

-- [persist]
SET PERSIST_ONLY super_read_only = ON;;
RESET PERSIST IF EXISTS read_only;;
SELECT @@persisted_globals_load AS is_loaded;;

-- [busy]
-- With each probe: the sessions that a planned switch waits for.
SELECT MIN(CONCAT('session ', processlist_id, ' of ', processlist_user, '@', processlist_host, ' holds ',
  ELT(FIELD(object_type, 'BACKUP LOCK', 'GLOBAL', 'TABLE'), 'a backup lock', 'the global read lock', 'a table lock'))) AS locker,
  MAX(object_type = 'GLOBAL') AS lock_blocks_writes
FROM performance_schema.metadata_locks JOIN performance_schema.threads ON thread_id = owner_thread_id
WHERE lock_status = 'GRANTED' AND NOT processlist_db <=> 'paddock_agent' AND processlist_user NOT IN ('system user', 'event_scheduler')
  AND name = 'thread/sql/one_connection' AND (object_type IN ('BACKUP LOCK', 'GLOBAL') AND lock_type = 'SHARED'
    OR object_type = 'TABLE' AND lock_type IN ('SHARED_READ_ONLY', 'SHARED_NO_READ_WRITE'));;
{long_write};;

-- [events]
-- With each probe. An event is parked if it is disabled only because this is no master.
SELECT IFNULL(SUM(status = 'ENABLED'), 0) AS enabled_events, IFNULL(SUM(status LIKE '%SIDE_DISABLED'), 0) AS parked_events,
  SUM(CRC32(CONCAT({event_key}, last_altered, status))) AS events_checksum
FROM information_schema.events WHERE event_schema <> 'paddock_agent';;

-- [processlist]
-- On MySQL 9, `processlist` and `innodb_trx` of information_schema fail while any statement contains an emoji or binary data.
performance_schema.processlist

-- [has_old_changes]
-- The transaction keeps this lock from its first write or SELECT FOR UPDATE.
id IN (SELECT processlist_id FROM performance_schema.metadata_locks JOIN performance_schema.threads ON thread_id = owner_thread_id
  LEFT JOIN performance_schema.events_transactions_current AS latest ON latest.thread_id = owner_thread_id AND latest.state = 'ACTIVE'
  WHERE metadata_locks.object_type = 'TABLE' AND lock_type = 'SHARED_WRITE' AND lock_status = 'GRANTED' AND processlist_id IS NOT NULL
    AND (timer_wait >= 2e12 OR processlist_time > 2))

-- [awaits_row_lock]
id IN (SELECT processlist_id FROM performance_schema.data_lock_waits JOIN performance_schema.threads ON thread_id = requesting_thread_id
  WHERE processlist_id IS NOT NULL)

-- [committing]
state = 'waiting for handler commit'

-- [end_sessions]
-- On a standby that is about to be promoted, if its clients hold that up.
CALL kill_clients();;

-- [pause]
-- No longer run. The name is still accepted in a `statements` file.

-- [demoted]
-- As paddock_replication, if the administrator cannot log in. super_read_only reads as on while another thread still waits to set it.
SELECT @@super_read_only AND @@read_only AND IS_FREE_LOCK('paddock_agent') AS demoted, @@hostname AS hostname, @@pid_file AS pid_file;;

-- [uncopied]
-- With each audit: some of the tables whose rows CLONE would not copy.
SELECT GROUP_CONCAT(name SEPARATOR ', ') AS uncopied FROM (
  SELECT CONCAT(table_schema, '.', table_name) AS name FROM information_schema.tables
  WHERE engine <> 'InnoDB' AND table_schema NOT IN {own_schemas} LIMIT 5
) AS found;;

-- [inject]
-- On the holder, for each errant transaction of a standby that has changed no data.
SET gtid_next = '{gtid}';;
BEGIN;;
COMMIT;;

-- [adoption]
-- A peer is asked for this too, as any user.
SELECT NOT @@read_only AS writable, @@super_read_only AS super_read_only, @@gtid_mode AS gtid_mode,
  @@enforce_gtid_consistency AS enforce_gtid_consistency, GROUP_CONCAT(plugin_name) AS plugins,
  CONCAT_WS(' ', IF(@@log_bin, NULL, 'log-bin'), IF(@@log_replica_updates, NULL, 'log-replica-updates=1'),
    IF(@@performance_schema, NULL, 'performance-schema=ON')) AS needs_restart
FROM information_schema.plugins WHERE plugin_status = 'ACTIVE' AND (plugin_name LIKE 'rpl_semi%' OR plugin_name = 'clone');;

-- [source_login]
SELECT host AS source_host, HEX(user_name) AS source_user, HEX(user_password) AS source_password FROM mysql.slave_master_info
WHERE channel_name = '';;

-- [audit]
-- Each minute. `filters` are the options by which a standby can miss a transaction. super_read_only stops all accounts.
SET @statement = IF(@@version LIKE '8.0.%', 'SHOW MASTER STATUS', 'SHOW BINARY LOG STATUS');;
PREPARE log_status FROM @statement;;
EXECUTE log_status;;
SELECT CONCAT_WS(' ',
  (SELECT GROUP_CONCAT(DISTINCT LOWER(REPLACE(filter_name, '_', '-')) SEPARATOR ' ') FROM (
    SELECT filter_name, filter_rule FROM performance_schema.replication_applier_global_filters
    UNION SELECT filter_name, filter_rule FROM performance_schema.replication_applier_filters
  ) AS filter WHERE filter_rule <> ''),
  IF(@@replica_skip_errors = 'OFF', NULL, 'replica-skip-errors')
) AS filters,
(SELECT GROUP_CONCAT(channel_name) FROM performance_schema.replication_connection_configuration WHERE channel_name <> '') AS channels;;
SELECT variable_source = 'DYNAMIC' AND NOT EXISTS (
  SELECT 1 FROM performance_schema.persisted_variables WHERE variable_name = 'gtid_mode' AND variable_value = 'ON'
) AS has_unsaved_gtid_mode FROM performance_schema.variables_info WHERE variable_name = 'gtid_mode';;
SELECT COUNT(*) AS has_old_procedures FROM information_schema.routines
WHERE routine_schema = 'paddock_agent' AND routine_definition LIKE '%information_schema.processlist%' AND @@version NOT LIKE '8.%';;

-- [facts]
-- What `setup` and a copy need to know. A peer is asked for them too, as paddock_replication.
SELECT @@version AS version, @@server_id AS server_id, @@bind_address AS bind_address, @@gtid_executed AS position,
  NOT @@read_only AS writable, @@datadir AS data_dir, @@pid_file AS pid_file, @@log_bin_index AS binlog_index,
  @@relay_log_index AS relay_index, @@secure_file_priv AS files_dir,
  (SELECT COUNT(*) FROM performance_schema.global_variables
   WHERE variable_name = 'rpl_semi_sync_replica_enabled' AND variable_value = 'ON') AS acknowledges,
  (SELECT variable_value FROM performance_schema.global_status WHERE variable_name = 'Rpl_semi_sync_source_clients') AS acknowledgers,
  (SELECT COUNT(*) FROM mysql.user WHERE user = 'paddock_replication') AS users,
  (SELECT GROUP_CONCAT(host) FROM mysql.user WHERE user = 'paddock_replication') AS user_hosts,
  (SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = 'paddock_agent') AS own_tables,
  (SELECT IF(variable_source = 'DYNAMIC', 'unknown', IF(@@super_read_only, 'ON', 'OFF')) FROM performance_schema.variables_info
   WHERE variable_name = 'super_read_only') AS starts_read_only,
  CONCAT_WS(' ', IF(IFNULL(@@innodb_data_home_dir, '') IN ('', './', @@datadir), NULL, 'innodb-data-home-dir'),
    IF(@@innodb_log_group_home_dir IN ('./', @@datadir), NULL, 'innodb-log-group-home-dir'),
    IF(IFNULL(@@innodb_undo_directory, './') IN ('./', @@datadir), NULL, 'innodb-undo-directory')) AS other_dirs,
  COUNT(*) AS user_tables, IFNULL(SUM(data_length + index_length), 0) AS bytes,
  IFNULL(GROUP_CONCAT(IF(engine <> 'InnoDB', CONCAT(table_schema, '.', table_name), NULL) SEPARATOR ', '), '') AS uncopied
FROM information_schema.tables WHERE table_schema NOT IN {own_schemas};;

-- [start_applier]
START REPLICA SQL_THREAD FOR CHANNEL '';;

-- [detach]
-- Before promote and follow. The agent then waits until the relay log is applied.
STOP REPLICA IO_THREAD FOR CHANNEL '';;

-- [store_lease]
-- Before promote. With each renewal only while a watchdog that was written for version 0.6.0 runs.
REPLACE INTO lease VALUES (1, {from_ms}, {until_ms});;

-- [renew]
-- With AFTER_SYNC no client sees a row before the standby has it.
SET GLOBAL rpl_semi_sync_source_timeout = 4294967295, GLOBAL rpl_semi_sync_source_wait_no_replica = ON,
  GLOBAL rpl_semi_sync_source_wait_point = AFTER_SYNC, GLOBAL rpl_semi_sync_source_wait_for_replica_count = 1;;
SET GLOBAL rpl_semi_sync_source_enabled = {synchronous};;

-- [promote]
-- After unlock and renew.
STOP REPLICA FOR CHANNEL '';;
RESET REPLICA ALL FOR CHANNEL '';;
CALL promote();;
SELECT RELEASE_LOCK('paddock_agent') AS released, @@read_only AS read_only;;

-- [demote]
-- While this waits, the agent runs stop_clients on a second connection.
DO GET_LOCK('paddock_agent', 60);;
CALL demote();;
DO RELEASE_LOCK('paddock_agent');;

-- [stop_clients]
CALL stop_clients();;

-- [follow]
STOP REPLICA FOR CHANNEL '';;
SET GLOBAL rpl_semi_sync_source_enabled = OFF, GLOBAL rpl_semi_sync_replica_enabled = {lossless}, GLOBAL replica_net_timeout = 3;;
CHANGE REPLICATION SOURCE TO SOURCE_HOST = '{host}', SOURCE_PORT = {port}, SOURCE_USER = 'paddock_replication',
  SOURCE_PASSWORD = '{password}', SOURCE_CONNECT_RETRY = 1, SOURCE_RETRY_COUNT = 1000000000, SOURCE_HEARTBEAT_PERIOD = 1,
  SOURCE_AUTO_POSITION = 1, GET_SOURCE_PUBLIC_KEY = 1{tls} FOR CHANNEL '';;
START REPLICA FOR CHANNEL '';;

-- [clone]
-- Into a directory of its own. Without one, CLONE would drop the old data first.
SET GLOBAL clone_valid_donor_list = '{host}:{port}';;
CLONE INSTANCE FROM paddock_replication@'{host}':{port} IDENTIFIED BY '{password}' DATA DIRECTORY = '{directory}'{tls};;

-- [clones]
-- A clone goes on when its client is gone, so the agent kills it.
SELECT id FROM {processlist} WHERE db = 'paddock_agent' AND info LIKE 'CLONE%' LIMIT 1;;

-- [restored]
-- After the server has started with the copy.
STOP REPLICA;;
RESET REPLICA ALL;;
