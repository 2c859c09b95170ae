// A service does the work of a standalone soak client. It also registers many ephemeral znodes, under new names in each session, and
// watches a configuration znode.

package main

import (
	"fmt"
	"math/rand"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

const (
	configurationPath = fleetRoot + "/configuration"
	endpointBytes     = 20
)

type service struct {
	*dweller
	fleetCounts   *tally
	number        int
	endpoints     int
	registration  int             // part of the endpoints' names
	owner         int64           // the session that owns the endpoints, or 0 until they are known to exist
	changed       <-chan zk.Event // fires when the configuration changes or the session ends
	configuration atomic.Int32    // the last version seen
}

func newService(p plan, counts *tally, number, endpoints int, random *rand.Rand) *service {
	d := &dweller{yard: &yard{plan: p}, counts: &tally{}, random: random, own: fmt.Sprintf("%s/own/%04d", fleetRoot, number)}
	return &service{dweller: d, fleetCounts: counts, number: number, endpoints: endpoints}
}

// servicePaths lists the persistent znodes that services need.
func servicePaths(endpoints int) []string {
	paths := []string{configurationPath, fleetRoot + "/own"}
	for index := range homes {
		paths = append(paths, home(fleetRoot, index))
	}
	for index := range sharedNodes {
		paths = append(paths, shared(fleetRoot, index))
	}
	for index := range endpoints {
		paths = append(paths, registryPath(index))
	}
	return paths
}

// registryPath is as long as the paths of real service registries, because closing a session takes memory for each path.
func registryPath(index int) string {
	return fmt.Sprintf("%s/com.example.commerce.fulfillment.inventory.api.ReservationService%03d.providers", fleetRoot, index)
}

func (s *service) endpoint(index int) string {
	return fmt.Sprintf("%s/instance-%06d-%06d", registryPath(index), s.number, s.registration)
}

func (s *service) step(c *client) error {
	if s.conn != c.Conn || s.changed == nil {
		s.conn = c.Conn
		s.changed = nil
		return s.refresh(c)
	}
	select {
	case <-c.stopped:
	case <-s.changed:
		s.changed = nil
	case <-time.After(time.Duration(s.random.Int63n(int64(s.pause)))):
		operations := []func() error{s.count, s.count, s.recount, s.change, s.watchData, s.watchBirth, s.watchHome, s.register, s.queue}
		return s.perform(operations[s.random.Intn(len(operations))])
	}
	return nil
}

func (s *service) perform(operation func() error) error {
	s.fleetCounts.operations.Add(1)
	err := operation()
	if s.counts.lost.Load() > 0 {
		fatal("an acknowledged write is lost: %s on %s should be from %d to %d", s.own, s.conn.Server(), s.acknowledged, s.tried)
	}
	return ignore(err, zk.ErrNoNode, zk.ErrNodeExists)
}

// refresh sets the watch first, so that a session that ends during the later steps causes another refresh.
func (s *service) refresh(c *client) error {
	_, stat, changed, err := c.GetW(configurationPath)
	if err != nil {
		return err
	}
	if err := s.checkEndpoints(c); err != nil {
		return err
	}
	if s.owner == 0 {
		if err := s.createEndpoints(c); err != nil {
			return err
		}
	}
	// The endpoints of an expired session still exist. Waiting for their removal keeps the size of the tree bounded.
	if s.owner != c.SessionID() {
		return zk.ErrSessionExpired
	}
	if err := s.perform(s.recount); err != nil {
		return err
	}
	s.changed = changed
	s.configuration.Store(stat.Version)
	return nil
}

// checkEndpoints verifies that the endpoints disappear together, and only with their session.
func (s *service) checkEndpoints(c *client) error {
	if s.owner == 0 {
		return nil
	}
	first := s.endpoint(s.random.Intn(s.endpoints))
	if exists, _, err := c.Exists(first); exists || err != nil {
		return err
	}
	if s.owner == c.SessionID() {
		if err := c.requireEnded(s.owner, first); err != nil {
			return err
		}
	}
	second := s.endpoint(s.random.Intn(s.endpoints))
	exists, _, err := c.Exists(second)
	if err != nil {
		return err
	}
	if exists {
		fatal("session %#x has lost %s, but still owns %s", s.owner, first, second)
	}
	s.owner = 0
	s.registration++
	s.ephemeral = nil
	s.sequence = nil
	return nil
}

func (s *service) createEndpoints(c *client) error {
	var creates []any
	for index := range s.endpoints {
		creates = append(creates, &zk.CreateRequest{Path: s.endpoint(index), Data: make([]byte, endpointBytes), Acl: openACL, Flags: zk.FlagEphemeral})
	}
	session := c.SessionID()
	_, err := c.Multi(creates...)
	if err == nil && session == c.SessionID() {
		s.owner = session
		return nil
	}
	if ignore(err, zk.ErrNodeExists) != nil {
		return err
	}
	// The session has changed, or an earlier attempt has succeeded without a response.
	_, stat, err := c.Exists(s.endpoint(0))
	if err == nil {
		s.owner = stat.EphemeralOwner
	}
	return err
}
