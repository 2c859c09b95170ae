// The command `fleet` runs the clients of the ensemble soak test. It reads one command per line, and answers each with its status as JSON.
// It exits with status 2 at the first violation. It has no time limits, because the caller decides how long to wait.

package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
)

const (
	fleetRoot  = "/soak"
	retryPause = 500 * time.Millisecond
	// go-zookeeper has no names for these error codes.
	connectionLossText = "unknown error: -4"
	quotaExceededText  = "unknown error: -125"
)

var openACL = zk.WorldACL(zk.PermAll)

// application is the logic of one client. Its state outlasts sessions and shutdowns.
type application interface {
	// step does the next piece of work. It is called again after a lost connection or session.
	step(c *client) error
}

// client is an application's connection, from one start to the next shutdown.
type client struct {
	*zk.Conn
	stopped chan struct{}
}

func (c *client) sleep(duration time.Duration) {
	select {
	case <-c.stopped:
	case <-time.After(duration):
	}
}

func (c *client) run(app application) {
	for {
		select {
		case <-c.stopped:
			return
		default:
		}
		if err := app.step(c); err != nil {
			requireDisconnect(fmt.Sprintf("%T", app), err)
			c.sleep(retryPause)
		}
	}
}

// requireEnded checks a session whose ephemeral znode has disappeared. It uses a write, because a read can race with the session's end.
func (c *client) requireEnded(session int64, path string) error {
	_, err := c.Set(fleetRoot, nil, -1)
	if err == nil && c.SessionID() == session {
		fatal("session %#x can still write, but its ephemeral znode %s is gone", session, path)
	}
	return err
}

// requireDisconnect accepts only the errors that a lost connection or session causes.
func requireDisconnect(who string, err error) {
	expected := []error{zk.ErrConnectionClosed, zk.ErrNoServer, zk.ErrSessionExpired, zk.ErrSessionMoved, zk.ErrClosing}
	var networkError net.Error
	if slices.Contains(expected, err) || errors.As(err, &networkError) || err.Error() == connectionLossText {
		return
	}
	if err.Error() == quotaExceededText {
		fatal("%s: a write was rejected with QUOTAEXCEEDED", who)
	}
	fatal("%s: unexpected error: %v", who, err)
}

func untilAnswered(what string, request func() error) {
	for err := request(); err != nil; err = request() {
		requireDisconnect(what, err)
		time.Sleep(retryPause)
	}
}

type fleet struct {
	plan
	network      *clientNetwork
	counts       tally
	services     []*service
	locks        []*lockHistory
	values       *valueWriter
	applications []application
	clients      []*client
	running      sync.WaitGroup
	announced    int32 // the version of the configuration znode
}

type fleetStatus struct {
	Disconnected int   `json:"disconnected"`
	Outdated     int   `json:"outdated"` // services that have not registered and checked their data since the last announcement
	Expired      int64 `json:"expired"`
	Operations   int64 `json:"operations"`
	Events       int64 `json:"events"`
	ValueRounds  int64 `json:"value_rounds"`
	Generations  int64 `json:"generations"`
	Holders      []int `json:"holders"` // the number of successive holders of each lock
}

func runFleet(arguments []string) {
	f := &fleet{plan: plan{root: fleetRoot}}
	flags := flag.NewFlagSet("fleet", flag.ExitOnError)
	servers := flags.String("servers", "", "host names and TLS ports, separated by commas")
	authority := flags.String("ca", "", "PEM file with the CA certificate")
	identity := flags.String("identity", "", "PEM file with the clients' key and certificate")
	sessions := flags.Int("sessions", 2000, "number of services, each with one session")
	ephemerals := flags.Int("ephemerals", 100, "ephemeral znodes that each service registers")
	values := flags.Int("values", 10000, "persistent znodes whose values change size")
	flags.Int64Var(&f.seed, "seed", 1, "seed of all choices")
	flags.DurationVar(&f.timeout, "timeout", 30*time.Second, "session timeout")
	flags.DurationVar(&f.pause, "pause", time.Minute, "longest pause between two operations of a service")
	flags.Parse(arguments)
	f.servers = splitServers(*servers)
	f.network = newClientNetwork(*authority, *identity)
	f.addApplications(*sessions, *ephemerals, *values)
	f.createParents(*ephemerals)

	commands := map[string]func(){
		"start": f.start, "stop": f.stop, "vanish": f.network.fail, "return": f.network.restore,
		"announce": f.announce, "audit": f.audit, "status": func() {},
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		command, isKnown := commands[input.Text()]
		if !isKnown {
			fatal("unknown command %q", input.Text())
		}
		command()
		must("print the status", json.NewEncoder(os.Stdout).Encode(f.status()))
	}
}

func (f *fleet) addApplications(sessions, ephemerals, values int) {
	seeds := rand.New(rand.NewSource(f.seed))
	random := func() *rand.Rand { return rand.New(rand.NewSource(seeds.Int63())) }
	for number := range sessions {
		f.services = append(f.services, newService(f.plan, &f.counts, number, ephemerals, random()))
		f.applications = append(f.applications, f.services[number])
	}
	for number := range lockCount {
		lock := &lockHistory{path: fmt.Sprintf("%s/lock-%d", fleetRoot, number)}
		f.locks = append(f.locks, lock)
		for id := range contendersPerLock {
			f.applications = append(f.applications, &contender{lock: lock, prefix: fmt.Sprintf("c%d-", id), random: random()})
		}
	}
	f.values = newValueWriter(values, random())
	f.applications = append(f.applications, f.values)
}

func (f *fleet) createParents(ephemerals int) {
	paths := append([]string{fleetRoot, valuesPath}, servicePaths(ephemerals)...)
	for _, lock := range f.locks {
		paths = append(paths, lock.path)
	}
	conn := f.network.connect(f.servers, f.timeout, nil)
	defer conn.Close()
	for _, path := range paths {
		untilAnswered("create "+path, func() error {
			_, err := conn.Create(path, nil, 0, openACL)
			return ignore(err, zk.ErrNodeExists)
		})
	}
}

func ignore(err error, harmless ...error) error {
	if slices.Contains(harmless, err) {
		return nil
	}
	return err
}

func (f *fleet) start() {
	f.running.Wait()
	for _, app := range f.applications {
		c := &client{Conn: f.network.connect(f.servers, f.timeout, f.countEvent), stopped: make(chan struct{})}
		f.clients = append(f.clients, c)
		f.running.Add(1)
		go func() {
			defer f.running.Done()
			c.run(app)
		}()
	}
}

// stop closes all sessions at once. It does not wait, so that the caller can kill the leader meanwhile.
func (f *fleet) stop() {
	for _, c := range f.clients {
		close(c.stopped)
		go c.Close()
	}
	f.clients = nil
}

func (f *fleet) countEvent(event zk.Event) {
	if event.State == zk.StateExpired {
		f.counts.expired.Add(1)
	} else if event.Type != zk.EventSession && event.Type != zk.EventNotWatching {
		f.counts.events.Add(1)
	}
}

// announce changes the znode that all services watch.
func (f *fleet) announce() {
	untilAnswered("announce", func() error {
		stat, err := f.clients[0].Set(configurationPath, nil, -1)
		if err == nil {
			f.announced = stat.Version
		}
		return err
	})
}

// audit compares each server's data with the acknowledged writes. The clients must have been stopped.
func (f *fleet) audit() {
	f.running.Wait()
	for _, server := range f.servers {
		// Opening a session is a write, so the server has applied all earlier writes when it answers.
		conn := f.network.connect([]string{server}, f.timeout, nil)
		f.values.audit(conn)
		for _, s := range f.services {
			s.conn = conn
			untilAnswered("read "+s.own, func() error { return s.perform(s.recount) })
		}
		conn.Close()
	}
}

func (f *fleet) status() fleetStatus {
	status := fleetStatus{
		Expired:     f.counts.expired.Load(),
		Operations:  f.counts.operations.Load(),
		Events:      f.counts.events.Load(),
		ValueRounds: f.values.rounds.Load(),
		Generations: f.values.rounds.Load() / roundsPerGeneration,
	}
	for _, c := range f.clients {
		if c.State() != zk.StateHasSession {
			status.Disconnected++
		}
	}
	for _, s := range f.services {
		if s.configuration.Load() < f.announced {
			status.Outdated++
		}
	}
	for _, lock := range f.locks {
		status.Holders = append(status.Holders, lock.holderCount())
	}
	return status
}
