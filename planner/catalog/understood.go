package catalog

import (
	"fmt"
	"strings"

	"headroom/node/disk/profile"
	"headroom/workloads/display"
)

// Understood returns a sentence with the facts that were read from the description, and the main ones that it lacks. It
// lets the user see a mistake that no rule of the parser catches.
func (s *Server) Understood() string {
	var facts, unknown []string
	base, hasBase := Find(nil, s.Base)
	if hasBase {
		facts = append(facts, "type "+base.Name)
	}
	add := func(name string, isStated bool, text string) {
		if isStated {
			facts = append(facts, text)
		} else if !hasBase {
			unknown = append(unknown, name)
		}
	}

	link := fmt.Sprintf("%g Gb/s", s.LinkBytesPerSec*8/1e9)
	if s.IsLinkPeak {
		link = "up to " + link
	}
	add("cores", s.VCPU+s.Cores > 0, s.coresText())
	add("memory", s.RAMBytes > 0, display.Bytes(s.RAMBytes)+" of memory")
	if s.Drives.Count > 0 {
		facts = append(facts, s.drivesText())
	}
	add("link", s.LinkBytesPerSec > 0, link)
	add("price", s.USDPerHour > 0, monthlyPrice(s.USDPerHour))
	if s.DrivesUSDPerHour > 0 {
		facts = append(facts, monthlyPrice(s.DrivesUSDPerHour)+" for the drives")
	}
	if s.Processor != "" && FindProcessor(s.Processor) == nil {
		unknown = append(unknown, "speed of "+s.Processor)
	}

	text := s.Name + " is read as " + strings.Join(facts, ", ")
	if len(unknown) > 0 {
		text += "; unknown: " + strings.Join(unknown, ", ")
	}
	return text + "."
}

func monthlyPrice(usdPerHour float64) string {
	return display.Dollars(usdPerHour*hoursPerMonth) + " a month"
}

func (s *Server) coresText() string {
	switch {
	case s.Cores == 0:
		return fmt.Sprintf("%g vCPUs", s.VCPU)
	case s.VCPU == 0:
		return fmt.Sprintf("%g cores", s.Cores)
	}
	return fmt.Sprintf("%g cores with %g threads", s.Cores, s.VCPU)
}

// drivesText names the drives by their class, and lists their stated rates.
func (s *Server) drivesText() string {
	var details []string
	if s.AssumesSATA {
		details = append(details, "assumed; write nvme if they are")
	}
	for i, rate := range profile.Rates {
		value := *s.Drives.rates()[i]
		text := fmt.Sprintf("%s %v IOPS", display.Rate(value), rate.Op())
		if rate.IsBandwidth() {
			text = fmt.Sprintf("%.0f MB/s %v", value/1e6, rate.Op())
		}
		if value > 0 {
			details = append(details, map[string]string{AtLeast: "at least ", AtMost: "at most ", Around: "about "}[s.Drives.Bounds[i].Sign]+text)
		}
	}

	drives := s.Drives
	drives.Profile = ""
	if len(details) == 0 {
		return drives.String()
	}
	return fmt.Sprintf("%v (%s)", drives, strings.Join(details, ", "))
}
