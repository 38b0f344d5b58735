package workloads

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"headroom/workloads/expect"
)

const importHeader = "dumpflags, time, exptime, nbytes, nsuffix, it_flags, clsid, nkey, key, data\n"

func TestValuesAreReadExactly(t *testing.T) {
	f := func(content string, want ...string) {
		t.Helper()
		w := defaultWorkload()
		if err := w.UseValues([]byte(content)); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, v := range w.ValueFile.Values {
			got = append(got, string(v))
		}
		expect.DeepEqual(t, "values", got, want)
	}
	f("a\n{\"b\": 1}\r\n\n \xff c", "a", `{"b": 1}`, " \xff c")
	f(importHeader+"0, 1, 0, 9, 0, 0, 1, 3, \"k,1\", \"a\"\",\r\n\x00\xff\"\r\n\n0, 1, 0, 4, 0, 0, 1, 2, k2, xy", "a\",\r\n\x00\xff", "xy")
}

func TestInvalidValueFilesAreExplained(t *testing.T) {
	f := func(content, want string) {
		t.Helper()
		w := defaultWorkload()
		if err := w.UseValues([]byte(content)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	f("\n\n", "no values")
	f(importHeader, "no values")
	f("a\n"+strings.Repeat("x", MaxValueSize+1), "line 2: a value of 8388609 bytes")
	f(strings.Repeat("x\n", maxFileValues+1), "line 1000001: more than 1000000 values")
	f(importHeader+"0, 1, k, v\n", "line 2: want the 10 columns")
	f(importHeader+"0, 1, 0, 4, 0, 0, 1, 2, k, a,b\n", "line 2: want the 10 columns")
	f(importHeader+"0, 1, 0, 4, 0, 0, 1, 2, k, \"ab\n", "line 2: a quote is not closed")
	f(importHeader+"0, 1, 0, 4, 0, 0, 1, 2, k, \"a\"b\"\n", "line 2: text after the closing quote")
}

func TestAWorkloadDescribesTheSizesOfItsValuesButOmitsThem(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var content strings.Builder
		sizes := make([]int, 1+rng.IntN(1+int(seed*seed)))
		total := 0
		for i := range sizes {
			sizes[i] = 6 + int(math.Exp(7*rng.Float64()))
			total += sizes[i]
			fmt.Fprintf(&content, "%*s\n", sizes[i], "secret")
		}

		w, _ := Load("ycsb-a")
		if err := w.UseValues([]byte(content.String())); err != nil {
			t.Fatal(err)
		}
		saved, err := Parse("saved", w.YAML())
		if err != nil || saved.Validate() != nil || strings.Contains(string(w.YAML()), "secret") {
			t.Fatalf("seed %d: the saved workload is invalid or reveals a value (%v):\n%s", seed, err, w.YAML())
		}
		expect.Equal(t, "the hash", saved.SHA256(), w.SHA256())
		expect.Equal(t, "the smallest size", int(saved.ValueSize.Min), slices.Min(sizes))
		expect.Equal(t, "the largest size", int(saved.ValueSize.Max), slices.Max(sizes))
		if got, want := saved.ValueSize.Mean(), float64(total)/float64(len(sizes)); math.Abs(got-want) > 0.5 {
			t.Errorf("seed %d: the mean size is %v, want %v", seed, got, want)
		}
	}
}

func TestATableIsNeverReadAsLines(t *testing.T) {
	const row = "0,0,0,4,0,0,1,1,k,ab\n"
	for content, isRejected := range map[string]bool{
		"key,value\nk,ab\n":             true,
		"id;name\n1;Ada\n":              true,
		"id,name\nab,Ada\n":             true,
		"Key\tData\nk\tab\n":            true,
		"Export\n" + importHeader + row: true,
		strings.Replace(importHeader, "key, data", "data, key", 1) + row: true,
		strings.ReplaceAll(importHeader+row, ",", ";"):                   true,
		"\n" + strings.ToUpper(importHeader) + row:                       false,
		"Ada,Bob\nEve,Joe\n": false,
		"{\"key\":1,\"value\":2}\n{\"key\":3,\"value\":4}\n": false,
		"1,2,3\n4,5,6\n": false,
	} {
		w := defaultWorkload()
		expect.Equal(t, fmt.Sprintf("rejection of %q", content), errors.Is(w.UseValues([]byte(content)), ErrValueHeader), isRejected)
	}
}
