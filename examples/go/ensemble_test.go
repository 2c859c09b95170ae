package worker

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

type ensemble struct {
	Connect string
	Servers []struct {
		Admin, Mode string
		Pid         int
	}
}

// startEnsemble runs three fresh servers until the test ends. `paddock` must be on the PATH.
func startEnsemble(t *testing.T) ensemble {
	// With this setting, a leader change disconnects every client, as it does in ZooKeeper.
	dev := exec.Command("paddock", "dev", "--members", "3", "--json", "--set", "paddock.keepConnections=false")
	dev.Stderr = os.Stderr
	output, err := dev.StdoutPipe()
	check(t, err)
	check(t, dev.Start())
	t.Cleanup(func() {
		check(t, dev.Process.Signal(syscall.SIGTERM))
		check(t, dev.Wait())
	})
	var e ensemble
	check(t, json.NewDecoder(output).Decode(&e))
	return e
}

func (e ensemble) expire(t *testing.T, session int64) {
	command := exec.Command("paddock", "expire-session", "--admin-server", e.Servers[0].Admin, fmt.Sprintf("%#x", session))
	command.Stderr = os.Stderr
	check(t, command.Run())
}

// killLeader kills the server that was the leader at startup.
func (e ensemble) killLeader(t *testing.T) {
	for _, server := range e.Servers {
		if server.Mode == "leader" {
			check(t, syscall.Kill(server.Pid, syscall.SIGKILL))
			return
		}
	}
	t.Fatal("the ensemble has no leader")
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
