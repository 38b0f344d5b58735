package catalog

import (
	"slices"
	"testing"
)

func TestTermsComeFromEveryMatchingRowAndNoOther(t *testing.T) {
	const service = "invented"
	labelled := func(label string) Terms { return Terms{Modules: []string{label}} }
	serviceTerms[service] = []termsRow{
		{since: "8", Terms: labelled("newer version")},
		{before: "7", Terms: labelled("older version")},
		{engines: []string{"valkey"}, Terms: labelled("other engine")},
		{minCores: 5, Terms: labelled("more cores")},
		{types: []string{"small*"}, Terms: labelled("other type")},

		{Terms: labelled("any")},
		{since: "7", before: "8", engines: []string{"redis"}, minCores: 4, types: []string{"large*"}, Terms: labelled("exact")},
	}
	defer delete(serviceTerms, service)

	node := MachineType{Name: "Large-1", Service: service, VCPU: 4, Cores: 4}
	if got, want := node.Terms("redis", "7").Modules, []string{"any", "exact"}; !slices.Equal(got, want) {
		t.Errorf("the terms come from the rows %q, want %q", got, want)
	}
}
