package program

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"headroom/loadgen/serverinfo"
	"headroom/workloads/command"
)

// The data is loaded again into a server of each store with the planned configuration. The plan is compared with its used_memory.
func TestTheSameDataTakesThePlannedMemory(t *testing.T) {
	loads := map[string]string{
		"hashes":   "local v=string.rep('x',70) for b=ARGV[1]*40,ARGV[1]*40+39 do for f=1,20 do redis.call('hset','h'..b,f,v) end end",
		"appended": "local v=string.rep('x',200) for i=ARGV[1]*250,ARGV[1]*250+249 do for j=1,3 do redis.call('append','log:'..1000000+i,v) end end",
	}
	fill := func(p *redisProcess, script string) float64 {
		used := func() float64 { return serverinfo.ParseRedis(p.do("INFO memory")).Number("used_memory") }
		p.do("EVAL return(1) 0")
		before := used()
		for part := range 100 { // short scripts keep the server responsive
			if r, err := p.console.Do([]string{"EVAL", script, "0", strconv.Itoa(part)}); err != nil || r[0].Err != nil {
				p.Fatal(err, r)
			}
		}
		return used() - before
	}
	for name, script := range loads {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			today := startRedis(t, "redis", t.TempDir(), "save \"\"\nhash-max-ziplist-value 128\nmasterauth 31415926535\n")
			fill(today, script)
			needs := filepath.Join(t.TempDir(), "needs.yaml")
			exits(t)(command.ExitOK, "", "observe", "redis://"+today.addr, "--watch", "1s", "-o", needs)
			if text, _ := os.ReadFile(needs); strings.Contains(string(text), "31415926535") {
				t.Errorf("the requirements contain a password:\n%s", text)
			}
			for _, store := range []string{"redis", "valkey"} {
				p, _ := planned(t, needs, store, "store.shards=1")
				real, want := fill(startRedis(t, store, t.TempDir(), p.NodeConfig), script),
					p.Candidates[*p.RecommendedIndex].Sharding.DataBytes
				t.Logf("%s: planned %.0f bytes, real %.0f", store, want, real)
				if real > 1.1*want || real < 0.85*want {
					t.Errorf("%s: planned %.0f bytes, but the data takes %.0f with:\n%s", store, want, real, p.NodeConfig)
				}
			}
		})
	}
}
