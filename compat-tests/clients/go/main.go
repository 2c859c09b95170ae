// Scenario for the Go client: scenario SERVER PROXY-CONTROL. ../scenario_process.py describes the output.
package main

import (
	"fmt"
	"os"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: scenario SERVER PROXY-CONTROL")
		os.Exit(2)
	}
	b := newBench(os.Args[1], os.Args[2])
	steps := []struct {
		name     string
		function func(*bench)
	}{
		{"create_read_exists", createReadExists},
		{"set_delete_versions", setDeleteVersions},
		{"error_codes", errorCodes},
		{"sequences_and_owners", sequencesAndOwners},
		{"data_watch", dataWatch},
		{"child_watch", childWatch},
		{"exists_watch", existsWatch},
		{"own_change_watch", ownChangeWatch},
		{"events_of_one_multi", eventsOfOneMulti},
		{"identity", identity},
		{"digest_acl", digestACL},
		{"transactions", transactions},
		{"large_and_many", largeAndMany},
		{"contended_lock", contendedLock},
		{"elected_master", electedMaster},
		{"close_is_at_once", closeIsAtOnce},
		{"same_session_after_loss", sameSessionAfterLoss},
		{"watches_after_loss", watchesAfterLoss},
		{"expired_when_cut_long", expiredWhenCutLong},
		{"story", story},
		{"large_values_get_and_set", readThenWrite("get-and-set", 1, 1, megabyte, 0)},
		{"large_values_ten_and_ten", readThenWrite("ten-and-ten", 10, 10, megabyte/2, 0)},
		{"large_values_after_8_mb", readThenWrite("after-8-mb", 10, 10, megabyte, 4)},
		{"large_values_eight_and_four", readThenWrite("eight-and-four", 8, 4, 900_000, 0)},
		{"large_values_and_events", largeValuesAndEvents},
		{"leader_change", leaderChange},
	}
	for _, step := range steps {
		b.step(step.name, step.function)
	}
	fmt.Println("done")
	if b.failed > 0 {
		os.Exit(1)
	}
}
