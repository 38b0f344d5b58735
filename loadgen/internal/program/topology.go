package program

import (
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/testbed"
)

// maxShards limits the shards of a load, because set names and the cost of a merge grow with their number.
const maxShards = 10_000

// parseClusters reads how many clusters to start.
func parseClusters(text string) (int, error) {
	switch text {
	case "1":
		return 1, nil
	case "2":
		return 2, nil
	}
	return 0, fmt.Errorf("%q: want 1 or 2", text)
}

// parseSites reads --sites and --site-latency.
func (o *options) parseSites(r *rawFlags) (err error) {
	switch {
	case o.ReadFrom.OwnSite && r.sites < 2:
		return errors.New("--read-from local needs run with --sites; otherwise name the zone, such as zone1")
	case r.sites == 0:
		return nil
	case o.Nodes == 0:
		return errors.New("--sites needs --local-nodes N")
	case o.Clusters == 2:
		return errors.New("--sites and --clusters 2 are mutually exclusive")
	case r.sites > o.Nodes:
		return fmt.Errorf("--sites %d: want at most as many as there are nodes, %d", r.sites, o.Nodes)
	case o.Closed > 0 && o.Closed < r.sites:
		return fmt.Errorf("--closed %d: want a client for each of %d sites", o.Closed, r.sites)
	}

	if o.Sites, err = testbed.ParseSites(r.sites, r.siteLatency); err != nil {
		return fmt.Errorf("--sites %d --site-latency %s: %w", r.sites, r.siteLatency, err)
	}
	if o.Lanes == 0 {
		o.Lanes = runtime.GOMAXPROCS(0)
	}
	o.Lanes = (o.Lanes + r.sites - 1) / r.sites * r.sites // round up, so that all sites have the same number of workers
	return nil
}

// parseShard parses --shard, such as "2/8", and --start-at. It reduces the load to this shard's
// share of the arrivals or clients. Each shard has its own records, because only the process that
// writes a key can audit it.
func (o *options) parseShard(shard, startAt string) error {
	if shard == "" {
		return nil
	}
	i, n, err := parseShardIndex(shard)
	if err != nil {
		return err
	}
	if startAt == "" {
		return errors.New("--shard needs --start-at TIME, the same for all shards, late enough for all to have loaded their records")
	}
	at, err := parseInstant(startAt)
	if err != nil {
		return err
	}
	return o.UseShard(i, n, at)
}

// parseShardIndex parses a shard's index and the number of shards, such as "2/8".
func parseShardIndex(shard string) (i, n int, err error) {
	left, right, ok := strings.Cut(shard, "/")
	i, err1 := strconv.Atoi(left)
	n, err2 := strconv.Atoi(right)
	if !ok || err1 != nil || err2 != nil || n < 1 || n > maxShards || i < 0 || i >= n {
		return 0, 0, fmt.Errorf("--shard %q: want I/N with I from 0 to N-1, such as 0/8", shard)
	}
	return i, n, nil
}

// parseInstant parses a time in RFC 3339 format, or as whole seconds since the Unix epoch.
func parseInstant(s string) (time.Time, error) {
	if sec, err := strconv.ParseInt(s, 10, 64); err == nil {
		return time.Unix(sec, 0).UTC(), nil
	}
	at, err := time.Parse(time.RFC3339Nano, s)
	if err != nil {
		return at, fmt.Errorf("--start-at %q: want a time such as 2026-11-22T22:00:00Z, or seconds since 1970", s)
	}
	return at.UTC(), nil
}
