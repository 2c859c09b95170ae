package worker

import (
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

func TestConfigurationReachesEveryWorker(t *testing.T) {
	first, second := startWorkers(t, startEnsemble(t))
	distribute(t, "blue", first, second)
	distribute(t, "green", first, second)
}

func TestStandbyTakesOverAfterSessionExpiry(t *testing.T) {
	servers := startEnsemble(t)
	first, second := startWorkers(t, servers)
	servers.expire(t, first.conn.SessionID())
	eventually(t, func() bool { return second.IsActive() && !first.IsActive() })
	// The first worker must restore its watch and its candidacy in a new session.
	distribute(t, "blue", first, second)
	second.Close()
	eventually(t, first.IsActive)
}

func TestWorkersSurviveAKilledLeader(t *testing.T) {
	servers := startEnsemble(t)
	first, second := startWorkers(t, servers)
	servers.killLeader(t)
	distribute(t, "blue", first, second)
	eventually(t, func() bool { return first.IsActive() != second.IsActive() })
}

func startWorkers(t *testing.T, servers ensemble) (active, standby *Worker) {
	active, err := Start(servers.Connect)
	check(t, err)
	t.Cleanup(active.Close)
	eventually(t, active.IsActive)
	_, err = active.conn.Create("/config", nil, 0, zk.WorldACL(zk.PermAll))
	check(t, err)
	standby, err = Start(servers.Connect)
	check(t, err)
	t.Cleanup(standby.Close)
	eventually(t, func() bool {
		candidates, _, _ := active.conn.Children("/election")
		return len(candidates) == 2
	})
	return active, standby
}

func distribute(t *testing.T, config string, first, second *Worker) {
	t.Helper()
	eventually(t, func() bool {
		_, err := first.conn.Set("/config", []byte(config), -1)
		return err == nil
	})
	eventually(t, func() bool { return first.Config() == config && second.Config() == config })
}

func eventually(t *testing.T, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(60 * time.Second); !condition(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out")
		}
	}
}
