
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
SELECT GROUP_CONCAT(host) AS replicas FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%';;

-- [refuse_writes]
-- Before `setup` copies a peer's data and accounts.
SET GLOBAL read_only = ON;;

-- [publish_tls]
-- The TLS file paths and verification mode, which a new host inherits.
CREATE OR REPLACE SQL SECURITY INVOKER VIEW paddock_agent.tls AS SELECT '{settings}' AS settings;;

-- [published_tls]
SELECT settings FROM paddock_agent.tls;;

-- [writer]
CONCAT('session ', id, ' of ', user, '@', SUBSTRING_INDEX(host, ':', 1), ' has a long write')

-- [long_write]
-- A transaction with changes, or a change of a definition, that has run for two seconds.
-- A statement that waits for a lock does not count as running, because an idle transaction can hold that lock for hours.
SELECT MIN({writer}) AS long_write, GROUP_CONCAT(id) AS long_writers,
  MIN(IF(command = 'Sleep' OR IFNULL(state, '') LIKE 'Waiting for %lock'
    OR id IN (SELECT trx_mysql_thread_id FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT'), NULL, {writer})) AS running_write
FROM information_schema.processlist
WHERE NOT db <=> 'paddock_agent' AND user NOT IN ('system user', 'event_scheduler') AND command NOT LIKE 'Slave%' AND (
  id IN (SELECT trx_mysql_thread_id FROM information_schema.innodb_trx
    WHERE trx_rows_modified > 0 AND trx_started <= CONVERT_TZ(NOW(), '+00:00', 'SYSTEM') - INTERVAL 2 SECOND)
  OR command IN ('Query', 'Execute') AND time >= 2
    AND CONVERT(LEFT(info, 20) USING utf8mb4) RLIKE '^[[:space:]]*(ALTER|CREATE|DROP|OPTIMIZE|REPAIR|LOAD|INSERT|REPLACE|UPDATE|DELETE)'
)

-- [commits]
-- With each probe: the oldest session that is in a commit, and how many wait for the standby. Any thread may wait for a whole group.
SELECT MIN(id) AS committing, SUM(state LIKE '%semi-sync ACK%') AS awaiting_standby FROM information_schema.processlist
WHERE state LIKE '%semi-sync ACK%'
  OR {committing} AND time >= 1 AND command IN ('Query', 'Execute', 'Killed') AND NOT db <=> 'paddock_agent' AND user <> 'system user';;

-- [event_key]
LEFT(SHA2(CONCAT(HEX(event_schema), '.', HEX(event_name)), 256), 16)

-- [disabled_events]
-- The master is asked for them, since replication parks enabled and disabled events alike.
SELECT IFNULL(GROUP_CONCAT({event_key}), '') AS disabled FROM information_schema.events WHERE status = 'DISABLED';;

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
