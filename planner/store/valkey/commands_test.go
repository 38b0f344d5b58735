package valkey

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"headroom/planner/store"
)

// collectionKeyBytes is the length of the keys that loadCollections creates.
const collectionKeyBytes = 20

// collectionShape is the length of a collection, and the bytes of each element.
type collectionShape struct{ elements, elementBytes int }

// loadCollections fills an empty server with a command of commandMixes, and returns the memory of one collection.
func (p *process) loadCollections(command string, c collectionShape) float64 {
	fill := func(key int) {
		for i := range c.elements {
			args := strings.Fields(command)
			for j, arg := range args {
				switch arg {
				case "K":
					args[j] = fmt.Sprintf("%0*d", collectionKeyBytes, key)
				case "E", "V":
					args[j] = fmt.Sprintf("e%0*d", c.elementBytes-1, i)
				case "N":
					args[j] = strconv.Itoa(i)
				}
			}
			p.send(args...)
		}
		for range c.elements {
			p.receive()
		}
	}
	p.do("FLUSHALL", "SYNC")
	fill(0) // allocates the command's statistics and the connection's buffers
	p.usedMemory()
	before, keys := p.usedMemory(), 20_000/c.elements
	for key := range keys {
		fill(1 + key)
	}
	return (p.usedMemory() - before) / float64(keys)
}

// The shapes differ from those that the encodings were derived from, and lie on both sides of their limits.
func TestCollectionMemoryOfRealServers(t *testing.T) {
	// The estimate omits the allocator's rounding, which adds up to a quarter, and the doubling of hash tables.
	const maxFactor = 1.35
	shapes := []collectionShape{{4, 20}, {60, 8}, {120, 50}, {30, 200}, {140, 16}, {700, 40}}
	for _, program := range []string{"redis-server", "valkey-server"} {
		t.Run(program, func(t *testing.T) {
			s := startServer(t, program, false)
			server := s.store()
			if !store.IsMemoryFormulaChecked(server) || !strings.HasPrefix(s.info("mem_allocator"), "jemalloc") {
				t.Skipf("the formulas are not checked for %s with %s", server.id.Title(), s.info("mem_allocator"))
			}
			costs := server.Traits().API.Commands
			for _, m := range commandMixes {
				if m.fill == "" {
					continue
				}
				cost := &costs[slices.IndexFunc(costs, func(c store.CommandCost) bool { return c.Kind == m.kind })]
				for _, c := range shapes {
					got := collectionKeyBytes + cost.Memory(float64(c.elements), float64(c.elements*c.elementBytes))
					want := s.loadCollections(m.fill, c)
					t.Logf("%s %+v: ratio %.2f", m.kind, c, got/want)
					if !(got <= want*maxFactor && want <= got*maxFactor) {
						t.Errorf("%s %+v: estimated %.0f bytes, but the server takes %.0f", m.kind, c, got, want)
					}
				}
			}
		})
	}
}
