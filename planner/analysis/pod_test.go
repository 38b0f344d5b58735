package analysis

import (
	"regexp"
	"strings"
	"testing"

	"headroom/planner/planfile"
	"headroom/workloads/units"
)

func TestPodRequestsFollowTheDemand(t *testing.T) {
	t.Parallel()
	memorySetting := regexp.MustCompile(`(?:maxmemory|memory-limit:?|data-size)[ =](\d+)(GiB)?`)
	for _, store := range []string{"valkey", "headroom", "aerospike", "memcached"} {
		podFor := func(sets string) planfile.Pod {
			p, err := MakePlan(t.Context(), marketInput(t, store, strings.Fields("writes=100/s redundancy.replication-factor=1 redundancy.fail-servers=0 "+sets)...))
			if err != nil || p.Pod == nil {
				t.Fatalf("%s, %s: no pod: %v", store, sets, err)
			}
			match := memorySetting.FindStringSubmatch(p.Pod.Config)
			configured, _ := units.ParseBytes(match[1] + map[string]string{"": "MiB", "GiB": "GiB"}[match[2]])
			data := p.Best().BytesPerNode / float64(p.Pod.PerServer)
			if float64(configured) < data || float64(configured) > p.Pod.MemoryRequestBytes || p.Pod.MemoryRequestBytes > 2*data+3<<30 {
				t.Errorf("%s, %s: %.0f bytes of data get the pod %+v", store, sets, data, p.Pod)
			}
			return *p.Pod
		}
		podFor("records=10k reads=1/s catalog.types=r7g.4xlarge")
		small := podFor("records=2M reads=1k/s catalog.types=r7g.xlarge")
		large := podFor("records=2M reads=1k/s catalog.types=r7g.4xlarge")
		busy := podFor("records=2M reads=20k/s catalog.types=r7g.4xlarge")
		if large.MemoryRequestBytes > 1.1*small.MemoryRequestBytes || large.CPU > 0.5 || busy.CPU < 2*large.CPU {
			t.Errorf("%s: small server %+v, large server %+v, more load %+v", store, small, large, busy)
		}
	}
}
