package daemon_test

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/health"
	"headroom/node/health/poll"
	"headroom/node/internal/daemon"
	"headroom/node/transport"
)

// diagnosis is the expected result for one of daemon.Faults.
type diagnosis struct {
	first    string // matches the text of the first finding
	also     string // matches the text of any finding
	allowed  advice // the advice that is justified
	realTime bool   // the cluster runs in real time, so the test does not wait between its rounds
}

// advice is a set of conclusions that mislead unless the fault justifies them.
type advice uint8

const (
	blameNetwork advice = 1 << iota
	startNodes
	discardData
)

var advicePatterns = map[advice]*regexp.Regexp{
	blameNetwork: regexp.MustCompile(`network partition|no heartbeats|are being lost|repair the network`),
	startNodes:   regexp.MustCompile(`\bstart (node|the missing|all|more)`),
	discardData:  regexp.MustCompile(`revive|--force|roster set|remove|wipe`),
}

var diagnoses = map[string]diagnosis{
	"none":                      {first: "^$"},
	"wrong clock":               {first: "node3 .* clock is wrong"},
	"wrong clock of two":        {first: "node2 .* clock"},
	"wrong clock, one replica":  {first: "node3 .* clock is wrong"},
	"wrong clock of a voter":    {first: "node3 .* clock is wrong"},
	"hung data-dir":             {first: "node3 .* data-dir"},
	"hung data-dir, not needed": {first: "data-dir of node3"},
	"full data-dir":             {first: "node3 .* data-dir"},
	"failed device":             {first: "device dev of node2 failed", also: "needs 2 nodes for its replicas, and the cluster has only 1"},
	"failed device, no replica": {first: "device dev of node2 failed"},
	"hung device":               {first: "device dev of node2 failed"},
	"full namespace":            {first: "default is full"},
	"stalled eviction":          {first: "eviction cannot free"},
	"dead node":                 {first: "node3 does not respond", allowed: startNodes},
	"two dead nodes":            {first: "node2 does not respond", allowed: startNodes},
	"no quorum":                 {first: "node2 does not respond", allowed: startNodes},
	"stopped node":              {first: "node3 was stopped", allowed: startNodes},
	"paused node":               {first: "node3 does not respond", allowed: startNodes},
	"firewall before a node":    {first: "node3 is running, but does not respond to this machine"},
	"broken link":               {first: "node[23] receives no heartbeats from node[23]", allowed: blameNetwork},
	"network partition":         {first: "network partition", allowed: blameNetwork},
	"partition of voters":       {first: "network partition", allowed: blameNetwork},
	"blocked link":              {first: "node2 and node3 cannot connect"},
	"node of another cluster":   {first: "node3 .*belong to different clusters", allowed: discardData},
	"unreachable seeds":         {first: "node1 has not found its cluster"},
	"lossy link":                {first: "packets from node2 to node1", allowed: blameNetwork},
	"lost replicas":             {first: "no member has a complete replica", allowed: discardData},
	"rejected node":             {first: "node3 cannot join"},
	"duplicate ID":              {first: "two processes use the node ID of node3"},
	"revoked node":              {first: "node2 .* certificate is revoked", realTime: true},
	"XDR link down":             {first: "XDR link two .* is down", realTime: true},
}

func TestDiagnoseNamesTheCauseFirst(t *testing.T) {
	testmark.Slow(t)
	for name, inject := range daemon.Faults {
		t.Run(name, func(t *testing.T) {
			want, ok := diagnoses[name]
			if !ok {
				t.Fatal("the fault has no diagnosis")
			}
			var findings []health.Finding
			inject(t, func(d *transport.Dialer, addr string) {
				p := poll.New(d, addr, 0)
				defer p.Close()
				before := p.PollAll(context.Background())
				if !want.realTime {
					time.Sleep(5 * time.Second)
				}
				findings = health.Diagnose(before, p.PollAll(context.Background())).Findings
			})
			want.check(t, findings)
		})
	}
}

func (d diagnosis) check(t *testing.T, findings []health.Finding) {
	// These findings depend on the machine that runs the test.
	findings = slices.DeleteFunc(findings, func(f health.Finding) bool { return f.Cause == "cpu" || f.Cause == "udp-buffers" })
	var first string
	var all strings.Builder
	for i, f := range findings {
		if i == 0 {
			first = f.Text
		}
		fmt.Fprintf(&all, "\n%s: %s (%s) → %s", f.Urgency, f.Text, f.Evidence, f.Remedy)
	}
	t.Log(all.String())
	if !regexp.MustCompile(d.first).MatchString(first) {
		t.Errorf("the first finding is %q, want %q", first, d.first)
	}
	if !regexp.MustCompile(d.also).MatchString(all.String()) {
		t.Errorf("no finding says %q", d.also)
	}
	for a, pattern := range advicePatterns {
		if text := pattern.FindString(all.String()); text != "" && d.allowed&a == 0 {
			t.Errorf("the findings say %q without need", text)
		}
	}
}
