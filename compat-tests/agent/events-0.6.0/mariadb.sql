-- [event]
-- A restarted agent recreates the event. Without STARTS it would run at once, and the extra tick would shorten the lease by a second.
CREATE OR REPLACE EVENT end_lease ON SCHEDULE EVERY 1 SECOND STARTS CURRENT_TIMESTAMP + INTERVAL 1 SECOND DO run: BEGIN
  DECLARE CONTINUE HANDLER FOR 1205 BEGIN END;
  SET sql_log_bin = 0, lock_wait_timeout = 0;
  IF NOT {writable} THEN
-- MariaDB 10.11.19 can crash if an event opens a MEMORY table while the server starts. A client shows that the start is over.
    IF (SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'MAX_USED_CONNECTIONS') = 0 THEN LEAVE run; END IF;
  END IF;
  UPDATE lease SET ticks = ticks + 1;
  IF {writable} AND NOT {leased} AND GET_LOCK('paddock_agent_event', 0) THEN
    WHILE {writable} AND NOT {leased} DO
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
SET GLOBAL event_scheduler = ON;;
ALTER TABLE lease ADD IF NOT EXISTS scheduler BIGINT INVISIBLE, ADD IF NOT EXISTS until_uptime_ms BIGINT INVISIBLE;;
CREATE OR REPLACE EVENT watchdog ON SCHEDULE AT CURRENT_TIMESTAMP ON COMPLETION PRESERVE DO run: BEGIN
  DECLARE is_over BOOL DEFAULT FALSE;
  SET sql_log_bin = 0, lock_wait_timeout = 0, max_statement_time = 0;
  IF (NOT {writable} AND IS_FREE_LOCK('paddock_agent_alive')) OR NOT GET_LOCK('paddock_agent_watchdog', 0) THEN LEAVE run; END IF;
  WHILE NOT is_over DO
    DO RELEASE_LOCK('paddock_agent_alive'), BENCHMARK(10000, MD5(RAND()));
    IF GET_LOCK('paddock_agent_alive', 2) THEN BEGIN
      DECLARE CONTINUE HANDLER FOR SQLEXCEPTION SET is_over = TRUE;
      DECLARE CONTINUE HANDLER FOR 1205 BEGIN END;
      SET is_over = NOT {writable} OR NOT EXISTS (
        SELECT 1 FROM lease, information_schema.processlist AS thread WHERE thread.id = scheduler AND time_ms < until_uptime_ms
      );
    END; END IF;
  END WHILE;
  WHILE {writable} DO BEGIN
    DECLARE CONTINUE HANDLER FOR 1205 DO BENCHMARK(10000, MD5(RAND()));
    {refuse_clients};
    {kill_clients};
    SET GLOBAL read_only = ON;
  END; END WHILE;
  {admit_clients};
  {stop_events};
-- Before the other lock, so that no agent relies on a watchdog that is ending.
  DO RELEASE_LOCK('paddock_agent_watchdog');
END;;
FOR attempt IN 1..500 DO
  IF IS_FREE_LOCK('paddock_agent_watchdog') THEN DO SLEEP(0.004); END IF;
END FOR;;
