package render

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"headroom/loadgen/target"
	"headroom/workloads"
	"headroom/workloads/template"
)

func newRenderer(t testing.TB, commands ...string) *Renderer {
	t.Helper()
	w, err := workloads.Parse("w", []byte("version: 1\nvalue-size: 4B\nkey-spaces: {n: {count: 3, first: 7, distribution: sequential}}"))
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := template.Parse(commands...)
	if err != nil {
		t.Fatal(err)
	}
	r, err := New(Config{
		Workload: w,
		Support:  target.CommandSupport{KeyPrefix: "p:", Sharded: true},
		Rand:     rand.New(rand.NewPCG(1, 2)),
		Fill:     func(buf []byte, _ uint64) { copy(buf, " \r\n*") },
	}, parsed)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestArgumentsAreSentAsData(t *testing.T) {
	r := newRenderer(t, "MSET a{n} {value} b{n#2} {filler:2B}{int:-5..-5}", "GET a{n}")
	var op target.Op
	for _, n := range []string{"78", "97"} {
		r.RenderNext(&op)
		want := strings.NewReplacer("|", "\r\n", "A", n[:1], "B", n[1:]).
			Replace("*5|$4|MSET|$4|p:aA|$4| |*|$4|p:bB|$4|xx-5|*2|$3|GET|$4|p:aA|")
		if string(op.Value) != want || op.NumCommands != 2 || op.Kind != target.Command {
			t.Errorf("got %+v with %q, want %q", op, op.Value, want)
		}
	}
}

func TestEveryArgumentHasItsOwnLength(t *testing.T) {
	r := newRenderer(t, "RPUSH k{n} {int:8..11} {int:10..99} {int:-10..100} {int:-1..10} {value} {filler:uniform(9B..10B)} a{n}b{filler:3B}")
	var op target.Op
	for range 200 {
		r.RenderNext(&op)
		rest := strings.TrimPrefix(string(op.Value), "*9\r\n")
		for range 9 {
			header, text, _ := strings.Cut(rest, "\r\n")
			n, err := strconv.Atoi(strings.TrimPrefix(header, "$"))
			if err != nil || n+2 > len(text) || text[n:n+2] != "\r\n" {
				t.Fatalf("invalid argument at %q in %q", rest, op.Value)
			}
			rest = text[n+2:]
		}
		if rest != "" {
			t.Fatalf("%q follows the arguments of %q", rest, op.Value)
		}
	}
}

// The slot is that of CLUSTER KEYSLOT foo.
func TestHashTagSelectsTheSlot(t *testing.T) {
	var op target.Op
	newRenderer(t, "LLEN a'{foo}'{n}{}").RenderNext(&op)
	if op.Key != 12182 || op.Kind != target.ReadCommand {
		t.Errorf("got slot %d and kind %d", op.Key, op.Kind)
	}
}

func TestRenderingAllocatesNothing(t *testing.T) {
	r := newRenderer(t, "ZADD board:{key} {int} user:{member}", "SET board:{key} {value:uniform(1B..1KiB)}")
	var op target.Op
	if n := testing.AllocsPerRun(1000, func() { r.RenderNext(&op) }); n != 0 {
		t.Errorf("%v allocations per operation", n)
	}
}

// The counts share a factor, so numbers that advance together would miss most combinations.
func TestALoadStepCoversEveryCombinationOnce(t *testing.T) {
	const command = "SADD k{n} {n#2} {n#3}"
	r := newRenderer(t, command)
	parsed, _ := template.Parse(command)
	if n := r.cfg.Workload.LoadCount(workloads.LoadStep{Template: parsed}); n != 27 {
		t.Errorf("the step has %d operations, want 27", n)
	}
	var op target.Op
	sent := map[string]bool{}
	for i := range uint64(27) {
		r.RenderCombination(&op, i)
		sent[string(op.Value)] = true
	}
	for _, key := range "789" {
		for _, second := range "789" {
			for _, third := range "789" {
				if !sent[fmt.Sprintf("*4\r\n$4\r\nSADD\r\n$4\r\np:k%c\r\n$1\r\n%c\r\n$1\r\n%c\r\n", key, second, third)] {
					t.Errorf("SADD k%c %c %c is not sent", key, second, third)
				}
			}
		}
	}
}
