-- [watchdog]
-- Schedules, SLEEP and lock timeouts follow the wall clock, and stall when it is set back. So this thread also waits for the lock of the
-- agent's connection, which ends with the agent or by wait_timeout. It then spins until an agent is back or the lease is over.
SET GLOBAL event_scheduler = ON;;
DROP EVENT IF EXISTS watchdog;;
CREATE EVENT watchdog ON SCHEDULE AT CURRENT_TIMESTAMP ON COMPLETION PRESERVE DO run: BEGIN
  DECLARE is_over BOOL DEFAULT FALSE;
  SET sql_log_bin = 0, lock_wait_timeout = 1, transaction_isolation = 'READ-COMMITTED';
  IF NOT GET_LOCK('paddock_agent_watchdog', 0) THEN LEAVE run; END IF;
  WHILE NOT is_over DO BEGIN
    DECLARE CONTINUE HANDLER FOR SQLEXCEPTION SET is_over = TRUE;
    IF GET_LOCK('paddock_agent_alive', 1) THEN
      SET is_over = @@super_read_only OR NOT {leased};
      DO RELEASE_LOCK('paddock_agent_alive'), BENCHMARK(1000000, RAND());
    ELSE
      SET is_over = NOT EXISTS (SELECT 1 FROM lease WHERE UNIX_TIMESTAMP(SYSDATE(3)) * 1000 < until_ms);
    END IF;
  END; END WHILE;
-- Before the test of super_read_only, so that neither a promote nor an agent relies on a watchdog that is ending.
  DO RELEASE_LOCK('paddock_agent_watchdog');
-- super_read_only reads as on while another thread still waits to set it.
  WHILE NOT (@@super_read_only AND @@read_only) DO BEGIN
    DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
    CALL stop_clients();
    SET GLOBAL super_read_only = ON;
    IF @@read_only THEN SET GLOBAL offline_mode = OFF; END IF;
  END; END WHILE;
END;;
CALL await_watchdog();;
