package profile

import (
	"fmt"
	"slices"
	"strings"
)

// Rate names one of the four rates that limit a device.
type Rate string

// The rates. IOPS are those of small requests, and bandwidths those of large ones.
const (
	ReadIOPS       Rate = "read-iops"
	ReadBandwidth  Rate = "read-bandwidth"
	WriteIOPS      Rate = "write-iops"
	WriteBandwidth Rate = "write-bandwidth"
)

// Rates lists all rates.
var Rates = [...]Rate{ReadIOPS, ReadBandwidth, WriteIOPS, WriteBandwidth}

// Op returns the kind of request that the rate limits.
func (r Rate) Op() Op {
	if r == ReadIOPS || r == ReadBandwidth {
		return Read
	}
	return Write
}

// IsBandwidth reports whether the rate counts the bytes of large requests.
func (r Rate) IsBandwidth() bool { return r == ReadBandwidth || r == WriteBandwidth }

// Bounds holds rates that a benchmark only bounded, each with a clause that says why; see Evidence.
type Bounds map[Rate]string

// Has reports whether a rate is such a bound.
func (b Bounds) Has(r Rate) bool { return b[r] != "" }

// Validate returns an error for an unknown rate or a missing reason.
func (b Bounds) Validate() error {
	for rate, reason := range b {
		if !slices.Contains(Rates[:], rate) || reason == "" || len(reason) > MaxText {
			return fmt.Errorf("bound of %q: want one of %v, with a reason of 1 to %d characters", rate, Rates, MaxText)
		}
	}
	return nil
}

// SettleAdvice says how to measure the rates that are only bounds. The command stops measuring when they are steady.
const SettleAdvice = "run `headroom-loadgen device DRIVE --overwrite --fit-time 24h --profile drive.yaml` " +
	"on an unused drive of an idle machine"

// SetBounds marks a rate as a bound unless the evidence shows that it is the drive's sustained limit.
func (p *Profile) SetBounds(r Rate, e *Evidence) {
	lower, upper := e.Reasons(r.Op())
	p.LowerBounds.add(r, lower)
	p.UpperBounds.add(r, upper)
}

func (b *Bounds) add(r Rate, reason string) {
	if reason == "" {
		return
	}
	if *b == nil {
		*b = Bounds{}
	}
	(*b)[r] = reason
}

// HasBounds reports whether any rate is only a bound.
func (p *Profile) HasBounds() bool { return len(p.LowerBounds)+len(p.UpperBounds) > 0 }

// BoundNotes names the rates that are only bounds, their reasons, and the command that settles them.
func (p *Profile) BoundNotes() (notes []string) {
	textOf := func(r Rate) string {
		switch lower, upper := p.LowerBounds[r], p.UpperBounds[r]; {
		case lower != "" && upper != "":
			return "may be too low or too high: " + strings.Join(slices.Compact([]string{lower, upper}), "; ")
		case lower != "":
			return "is only a lower bound: " + lower
		case upper != "":
			return "is only an upper bound: " + upper
		}
		return ""
	}

	// Neighbors with the same reasons share a note.
	for i, r := range Rates {
		switch text := textOf(r); {
		case text == "":
		case i > 0 && text == textOf(Rates[i-1]):
			notes[len(notes)-1] += "; likewise " + string(r)
		default:
			notes = append(notes, string(r)+" "+text)
		}
	}
	if p.HasBounds() {
		notes = append(notes, "to settle these rates, "+SettleAdvice)
	}
	return notes
}
