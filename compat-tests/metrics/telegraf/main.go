// Prints, as JSON, the tags and fields that Telegraf's ZooKeeper input gathers from one server.
package main

import (
	"encoding/json"
	"log"
	"os"
	"time"

	"github.com/influxdata/telegraf"
	"github.com/influxdata/telegraf/config"
	"github.com/influxdata/telegraf/plugins/inputs/zookeeper"
)

// The input calls no other method of the accumulator.
type printer struct{ telegraf.Accumulator }

func (printer) AddFields(_ string, fields map[string]any, tags map[string]string, _ ...time.Time) {
	if err := json.NewEncoder(os.Stdout).Encode(map[string]any{"fields": fields, "tags": tags}); err != nil {
		log.Fatal(err)
	}
}

func (printer) AddError(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	input := zookeeper.Zookeeper{Servers: os.Args[1:], Timeout: config.Duration(time.Minute)}
	if err := input.Gather(printer{}); err != nil {
		log.Fatal(err)
	}
}
