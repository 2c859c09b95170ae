// A load generator for etcd with the workloads of `paddock bench`. It prints its figures as JSON.
//
// It speaks gRPC through the HTTP/2 client of the standard library, since three small messages are all that it needs.
// Reads are serializable: like ZooKeeper's, they are answered by the member that gets them.
package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// The most operations that etcd takes in one transaction.
const putsPerTxn = 125

// A write to a cluster without a leader waits for seconds. A client that wants to go on asks again after this time.
const failoverTimeout = 100 * time.Millisecond

var value []byte

// field encodes a field of a Protocol Buffers message that has a length.
func field(number byte, content []byte) []byte {
	return append(binary.AppendUvarint([]byte{number<<3 | 2}, uint64(len(content))), content...)
}

func key(number int) []byte {
	return field(1, fmt.Appendf(nil, "/paddock-bench-00000000/f%d/k%d", number/1000, number))
}

func put(number int) []byte {
	return append(key(number), field(2, value)...)
}

// connection is one TCP connection to a member.
type connection struct {
	address   string
	transport *http.Transport
}

func connect(address string) connection {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	return connection{address, &http.Transport{Protocols: &protocols, MaxConnsPerHost: 1}}
}

func (c connection) call(method string, message []byte, timeout time.Duration) error {
	limited, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	body := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
	request, err := http.NewRequestWithContext(limited, "POST", "http://"+c.address+"/etcdserverpb.KV/"+method, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/grpc")
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		return err
	}
	if response.Trailer.Get("Grpc-Status") != "0" {
		return fmt.Errorf("%s fails: %v %v", method, response.Header, response.Trailer)
	}
	return nil
}

func fill(c connection, keys int) {
	for first := 0; first < keys; first += putsPerTxn {
		var txn []byte
		for number := first; number < min(first+putsPerTxn, keys); number++ {
			txn = append(txn, field(2, field(2, put(number)))...)
		}
		if err := c.call("Txn", txn, time.Minute); err != nil {
			log.Fatal(err)
		}
	}
}

func main() {
	workload := flag.String("workload", "get", "get, set, create, failover or fill")
	servers := flag.String("server", "", "host:port of the members, separated by commas")
	connections := flag.Int("c", 32, "connections")
	outstanding := flag.Int("o", 16, "requests in flight on each")
	keys := flag.Int("k", 1000, "keys; the workload fill creates them")
	duration := flag.Duration("d", time.Second, "time of the measurement")
	size := flag.Int("size", 100, "bytes of a value")
	rate := flag.Int("rate", 0, "requests per second in total; 0 sends each request as soon as possible")
	flag.Parse()
	value = make([]byte, *size)
	addresses := strings.Split(*servers, ",")
	if *workload == "fill" {
		fill(connect(addresses[0]), *keys)
		return
	}
	var created atomic.Int64
	created.Store(rand.Int64N(1 << 40))
	operation, isKnown := map[string]func(connection) error{
		"get":      func(c connection) error { return c.call("Range", append(key(rand.N(*keys)), 7<<3, 1), time.Minute) },
		"set":      func(c connection) error { return c.call("Put", put(rand.N(*keys)), time.Minute) },
		"create":   func(c connection) error { return c.call("Put", put(int(created.Add(1))), time.Minute) },
		"failover": func(c connection) error { return c.call("Put", put(0), failoverTimeout) },
	}[*workload]
	if !isKnown {
		log.Fatalf("unknown workload %q", *workload)
	}
	var lock sync.Mutex
	var workers sync.WaitGroup
	var latencies []time.Duration
	var longestGap time.Duration
	began := time.Now()
	acknowledged := began
	var scheduled atomic.Int64
	// With a rate, latency counts from the time at which the request was due, as in `paddock bench`.
	awaitTurn := func() time.Time {
		if *rate == 0 {
			return time.Now()
		}
		due := began.Add(time.Duration(scheduled.Add(1)) * time.Second / time.Duration(*rate))
		time.Sleep(time.Until(due))
		return due
	}
	for index := range *connections {
		c := connect(addresses[index%len(addresses)])
		for range *outstanding {
			workers.Add(1)
			go func() {
				defer workers.Done()
				for sent := awaitTurn(); sent.Sub(began) < *duration; sent = awaitTurn() {
					if err := operation(c); err != nil && *workload != "failover" {
						log.Fatal(err)
					} else if err == nil {
						lock.Lock()
						now := time.Now()
						latencies, longestGap, acknowledged = append(latencies, now.Sub(sent)), max(longestGap, now.Sub(acknowledged)), now
						lock.Unlock()
					}
				}
			}()
		}
	}
	workers.Wait()
	if len(latencies) == 0 {
		log.Fatal("no request was answered")
	}
	slices.Sort(latencies)
	err := json.NewEncoder(os.Stdout).Encode(map[string]any{
		"operations":            len(latencies),
		"operations_per_second": float64(len(latencies)) / time.Since(began).Seconds(),
		"p50_us":                latencies[len(latencies)/2].Microseconds(),
		"p99_us":                latencies[len(latencies)*99/100].Microseconds(),
		"longest_gap_ms":        max(longestGap, time.Since(acknowledged)).Milliseconds(),
	})
	if err != nil {
		log.Fatal(err)
	}
}
