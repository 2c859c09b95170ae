
-- The following sections are the same for MariaDB and MySQL.

-- [own_schemas]
('mysql', 'sys', 'information_schema', 'performance_schema', 'paddock_agent')

-- [event_key]
LEFT(SHA2(CONCAT(HEX(event_schema), '.', HEX(event_name)), 256), 16)

-- [events]
-- With each probe. An event is parked if it is disabled only because this is no master.
SELECT IFNULL(SUM(status = 'ENABLED'), 0) AS enabled_events, IFNULL(SUM(status LIKE '%SIDE_DISABLED'), 0) AS parked_events,
  SUM(CRC32(CONCAT({event_key}, last_altered, status))) AS events_checksum
FROM information_schema.events WHERE event_schema <> 'paddock_agent';;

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
