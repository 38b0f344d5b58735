package catalog

import (
	"math"
	"testing"
)

func TestAWitnessIsTheCheapestPlainServerOfTheSameRegion(t *testing.T) {
	types := []MachineType{
		{Name: "large", Provider: "aws", Region: "a", USDPerHour: 9},
		{Name: "small", Provider: "aws", Region: "a", USDPerHour: 5},
		{Name: "unpriced", Provider: "aws", Region: "a", USDPerHour: math.NaN()},
		{Name: "managed", Provider: "aws", Region: "a", USDPerHour: 1, Service: "ElastiCache"},
		{Name: "burstable", Provider: "aws", Region: "a", USDPerHour: 1, SearchPolicy: searchOnRequest},
		{Name: "elsewhere", Provider: "aws", Region: "b", USDPerHour: 1},
		{Name: "other cloud", Provider: "gcp", Region: "a", USDPerHour: 1},
		{Name: "own", USDPerHour: math.NaN()},
	}
	AssignWitnesses(types)

	if got, want := types[0].Witness, (Witness{Type: "small", USDPerHour: 5}); got != want {
		t.Errorf("the witness is %v, want %v", got, want)
	}
	if got := types[len(types)-1].Witness; got != (Witness{}) {
		t.Errorf("servers without a price have the witness %v", got)
	}
}
