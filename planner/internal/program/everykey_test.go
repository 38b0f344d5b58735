package program

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"headroom/hack/testmark"
	"headroom/planner/analysis"
	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/registry"
)

const keyChangesFile = "testdata/key-changes.txt"

// readKeyChanges returns the changed setting of each key, followed by the settings that it needs. An exempt key has none.
func readKeyChanges(t *testing.T, storeName string) map[string][]string {
	text, err := os.ReadFile(keyChangesFile)
	if err != nil {
		t.Fatal(err)
	}
	other := slices.DeleteFunc(registry.Names(), func(name string) bool { return name == storeName })[0]
	changes, placeholders := map[string][]string{}, strings.NewReplacer("STORE", storeName, "OTHER", other, "_", " ")
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		key, _, _ := strings.Cut(words[0], "=")
		changes[key] = nil
		if slices.Contains(words, "exempt:") {
			continue
		}
		for _, word := range words {
			if word[0] == '@' {
				changes[key] = append(changes[key], changes[word]...)
			} else {
				changes[key] = append(changes[key], placeholders.Replace(word))
			}
		}
	}
	return changes
}

// keyTester plans a small cluster of one store.
type keyTester struct {
	t       *testing.T
	store   store.Store
	input   plan.Input
	results map[string]keyResult // by settings
}

// keyResult holds the resources, bill, configuration and caveats of a plan, and the warnings of the command.
type keyResult struct {
	plan, warnings string
	feasible       bool
}

func (k *keyTester) plan(settings []string) keyResult {
	id := strings.Join(settings, " ")
	if result, ok := k.results[id]; ok {
		return result
	}
	r := requirements.Minimal()
	base := []string{"records=1M", "value-size=100B", "key-bytes=20", "reads=1k/s", "writes=1k/s", "draws=100", "max-nodes=6",
		"catalog.types=i4i.xlarge"}
	if !store.Replicates(k.store) {
		base = append(base, "redundancy.replication-factor=1")
	}
	if err := r.Set(append(base, settings...)...); err != nil {
		k.t.Fatal(err)
	}
	k.input.Requirements = r
	in, _ := analysis.ChooseStorage(k.t.Context(), k.input) // Make reports the error
	p, err := analysis.MakePlan(k.t.Context(), in)
	if err != nil {
		k.t.Fatalf("%s: %v", id, err)
	}
	text, err := json.Marshal([]any{p.Candidates, p.Options, p.NodeConfig, p.Guarantees, p.Warnings, p.UntestedNotes, p.UnevaluatedTargets,
		p.Headroom, p.Memory})
	if err != nil {
		k.t.Fatal(err)
	}
	var warnings strings.Builder
	o := options{warnings: &warnings, printedWarnings: map[string]bool{}}
	o.flags, o.overrides = &pflag.FlagSet{}, settings
	o.warnUnusedSettings([]store.Store{k.store}, r)
	k.results[id] = keyResult{string(text), warnings.String(), p.RecommendedIndex != nil}
	return k.results[id]
}

func TestEveryKeyHasATestedChange(t *testing.T) {
	changes := readKeyChanges(t, "")
	for _, key := range requirements.Keys() {
		if _, ok := changes[key]; !ok {
			t.Errorf("add a line to %s: %s=VALUE, followed by any settings that the key needs", keyChangesFile, key)
		}
	}
}

// TestEveryKeyHasAnEffect checks that no store ignores a key silently.
func TestEveryKeyHasAnEffect(t *testing.T) {
	testmark.Slow(t)
	types, err := catalog.Load(catalog.DefaultNames())
	if err != nil {
		t.Fatal(err)
	}
	types = slices.DeleteFunc(slices.Clone(types), func(k catalog.MachineType) bool {
		return !k.Match([]string{"i4i.xlarge", "r6i.xlarge", "n2-highmem-4"})
	})
	shapes := plan.NewShapes()
	for _, open := range registry.All() {
		s := open("")
		name := s.ID().Name
		k := keyTester{t, s, plan.Input{Store: model.StoreID{Name: name}, Types: types, Shapes: shapes}, map[string]keyResult{}}
		changes := readKeyChanges(t, name)
		for _, key := range requirements.Keys() {
			change := changes[key]
			if len(change) == 0 {
				continue
			}
			switch before, after := k.plan(change[1:]), k.plan(slices.Concat(change[1:], change[:1])); {
			case !before.feasible: // the store rejects the needed settings, and says so
			case store.IgnoresKey(s, key) && before.plan != after.plan:
				t.Errorf("%s changes the plan for %s, but store.Ignores reports that it has no effect", change[0], name)
			case before == after:
				t.Errorf("%s ignores %s silently: model it, add a caveat, or list the key in Traits.IgnoredKeys", name, change[0])
			}
		}
		if !k.plan(nil).feasible {
			t.Errorf("%s has no plan, so no key was tested", name)
		}
	}
}
