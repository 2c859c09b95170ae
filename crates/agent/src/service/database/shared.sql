
-- The following sections are the same for MariaDB and MySQL.

-- [own_schemas]
('mysql', 'sys', 'information_schema', 'performance_schema', 'paddock_agent')

-- [extend]
-- With each renewal. A backup's lock blocks all tables, so the lease is a comment at the start of a variable that only replicas use.
SET {lease_variable} = CONCAT('/* paddock_lease {from_ms} {until_ms} {scheduler} {until_uptime_ms} paddock_agent */', {without_lease});;
SELECT IS_FREE_LOCK('paddock_agent_watchdog_2') AS has_old_watchdog;;

-- [revoke]
-- After demote.
SET {lease_variable} = {without_lease};;

-- [without_lease]
SUBSTRING_INDEX(IFNULL({lease_variable}, ''), ' paddock_agent */', -1)

-- [has_lease]
-- Events must not contain the delimiters of a comment, because a dump encloses each event in one.
(LOCATE('paddock_lease ', {lease_variable}) <=> 4)

-- [replicas]
SELECT GROUP_CONCAT(host) AS replicas FROM {processlist} WHERE command LIKE 'Binlog Dump%';;

-- [refuse_writes]
-- Before `setup` copies a peer's data and accounts.
SET GLOBAL read_only = ON;;

-- [rotate_log]
-- Before a promotion, if the binary log may end with a partial event.
FLUSH LOCAL BINARY LOGS;;

-- [publish_tls]
-- The TLS file paths and verification mode, which a new host inherits.
CREATE OR REPLACE SQL SECURITY INVOKER VIEW paddock_agent.tls AS SELECT '{settings}' AS settings;;

-- [published_tls]
SELECT settings FROM paddock_agent.tls;;

-- [writer]
CONCAT('session ', id, ' of ', user, '@', SUBSTRING_INDEX(host, ':', 1), ' has a long write')

-- [only_reads]
-- Whether the first word after any comments starts a read. As latin1, all bytes are valid text. A version comment can hold any statement.
CONVERT(CAST(LEFT(info, 4096) AS BINARY) USING latin1) RLIKE CONCAT(
  '(?is)^(?:[[:space:](]|/[*](?!M?!).*?[*]/|(?:[#]|--)[^\n]*|SET[[:space:]]+STATEMENT\\b.*?\\bFOR\\b)*+',
  '(?:SELECT|SHOW|DO|TABLE|VALUES|EXPLAIN|DESCRIBE|CHECKSUM|WITH(?!.*\\b(?:UPDATE|DELETE)\\b))\\b')

-- [long_write]
-- A transaction with changes, or a statement that may write, that has run for two seconds.
-- A statement that waits for a lock does not count as running, because an idle transaction can hold that lock for hours.
SELECT MIN(IF(is_long, {writer}, NULL)) AS long_write, GROUP_CONCAT(IF(is_long, id, NULL)) AS long_writers,
  MIN(IF(is_long AND is_running, {writer}, NULL)) AS running_write, MIN(IF(may_write AND is_running, {writer}, NULL)) AS write_statement
FROM (
  SELECT sessions.*, has_changes OR may_write AND time >= 2 AS is_long FROM (
    SELECT id, user, host, time, {has_old_changes} AS has_changes,
      command IN ('Query', 'Execute', 'Bulk_execute') AND time >= 1 AND NOT state <=> 'User lock' AND NOT ({only_reads}) AS may_write,
      NOT (command = 'Sleep' OR state <=> 'User lock' OR IFNULL(state, '') LIKE 'Waiting for %lock' OR {awaits_row_lock}) AS is_running
    FROM {processlist}
    WHERE NOT db <=> 'paddock_agent' AND user NOT IN ('system user', 'event_scheduler') AND command NOT LIKE 'Slave%'
  ) AS sessions
) AS judged

-- [engines]
-- Each minute: some of the tables in which an aborted statement can leave a part of its changes behind.
SELECT IFNULL(GROUP_CONCAT(name SEPARATOR ', '), '') AS nontransactional_tables FROM (
  SELECT CONCAT(table_schema, '.', table_name) AS name FROM information_schema.tables WHERE table_schema NOT IN {own_schemas}
    AND engine IN (SELECT engine FROM information_schema.engines WHERE transactions = 'NO' OR engine = 'Aria') LIMIT 5
) AS found;;

-- [commits]
-- With each probe: the oldest session that is in a commit, and how many wait for the standby. Any thread may wait for a whole group.
SELECT MIN(id) AS committing, SUM(state LIKE '%semi-sync ACK%') AS awaiting_standby FROM {processlist}
WHERE state LIKE '%semi-sync ACK%'
  OR {committing} AND time >= 1 AND command IN ('Query', 'Execute', 'Killed') AND NOT db <=> 'paddock_agent' AND user <> 'system user';;

-- [event_key]
LEFT(SHA2(CONCAT(HEX(event_schema), '.', HEX(event_name)), 256), 16)

-- [disabled_events]
-- The master is asked for them, since replication parks enabled and disabled events alike.
SELECT IFNULL(GROUP_CONCAT({event_key}), '') AS disabled FROM information_schema.events WHERE status = 'DISABLED';;
-- The seconds until the master runs a one-time event, and thereby disables it.
SELECT GREATEST(0, MIN(TIMESTAMPDIFF(SECOND, UTC_TIMESTAMP(), CONVERT_TZ(execute_at, time_zone, '+00:00')))) AS next_completion
FROM information_schema.events WHERE event_schema <> 'paddock_agent' AND status <> 'DISABLED';;

-- [some_events]
-- The agent then runs ALTER EVENT on each.
SELECT IFNULL(GROUP_CONCAT(description), '') AS events FROM (
  SELECT CONCAT_WS(' ', {event_key}, HEX(event_schema), HEX(event_name), HEX(definer), character_set_client, collation_connection)
    AS description
  FROM information_schema.events WHERE event_schema <> 'paddock_agent' AND status LIKE '{status}' LIMIT 20
) AS found;;

-- [event_names]
SELECT IFNULL(GROUP_CONCAT(event_schema, '.', event_name SEPARATOR ', '), '') AS event_names
FROM information_schema.events WHERE event_schema <> 'paddock_agent' AND status <> 'DISABLED';;
