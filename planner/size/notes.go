package size

import (
	"path/filepath"
	"slices"
	"strings"

	"headroom/loadgen/experiment"
	"headroom/node/disk/class"
	"headroom/planner/catalog"
	"headroom/planner/fit"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
)

func (j *job) addNote(format string, args ...any) {
	j.notes.Addf("", format, args...)
}

// addFitNotes adds notes about the parameters that were not measured.
func (j *job) addFitNotes(m *model.Model) {
	unmeasurable := append(fit.UnmeasurableFields(j.store), "migrate_cpu_us", "transfer", "scale") // the size command measures none of these
	defaults := slices.DeleteFunc(slices.Clone(m.UnmeasuredFields), func(f string) bool { return slices.Contains(unmeasurable, f) })
	if slices.Contains(defaults, "read_us") {
		defaults = slices.DeleteFunc(defaults, func(f string) bool { return f == "read_us" || f == "write_us" })
		j.addNote("Idle latency was not measured, because the machine was too busy. Server counts therefore ignore latency targets.")
	}
	if len(defaults) > 0 {
		j.addNote("Not measured, so left at the default: %s. `headroom-planner fit %s` gives the reasons.",
			strings.Join(defaults, ", "), filepath.Join(j.Dir, runsDir))
	}
	if r := j.Requirements; j.Type == "" && j.USDPerHour > 0 && slices.Max(r.Redundancy.Racks) > 1 && r.Traffic.CrossZone == nil {
		j.addNote("The cost of %s includes no traffic between zones. In a cloud, give --type or traffic.cross-zone-usd-per-gb.", defaultTypeName)
	}
	if j.Type == "" && j.linkSpeed() == 0 {
		j.notes.Addf(planfile.CodeMachine, "This machine does not report its network bandwidth, so up to %d Gb/s is assumed. "+
			"Set it with --link-speed.", catalog.AssumedGbps)
	}
}

// addCommandNote adds a note if the application uses commands that the measurements do not send.
func (j *job) addCommandNote() {
	collections, scripts := false, false
	for i := range j.Requirements.Namespaces {
		mix := plan.CommandsOf(j.Requirements, &j.Requirements.Namespaces[i], j.store)
		collections, scripts = collections || mix.Share > 0, scripts || mix.Scripts != nil
	}
	text := "The measured latency and throughput are those of GET and SET."
	if collections {
		text += " Only the verification tests collections, with typical commands."
	}
	if scripts {
		text += " No test runs scripts, so their CPU time is not checked."
	}
	if collections || scripts {
		j.notes.Addf(planfile.CodeStringsOnly, "%s", text)
	}
}

// addDeviceNotes adds caveats about the results of each device type.
func (j *job) addDeviceNotes() {
	for _, device := range j.devices {
		c := device.curve
		if device.onRealDevice() && device.Class == string(class.Tmpfs) {
			j.addNote("%s is a file system in memory, so its results are not those of a device.", device.label)
		}
		if j.isProfileDisturbed(device) {
			j.addNote("The benchmark of %s was disturbed, so its rates are lower bounds. "+
				"Other server types use the catalog's device limits. "+
				"A cluster that is marked \"lower bound\" rests on those rates, and may need fewer servers.", device.label)
		}
		readsPerGet := c.Points[len(c.Points)-1].DeviceReadsPerGet
		if readsPerGet != nil && *readsPerGet < experiment.MinDeviceReadsPerGet {
			j.addNote("%s served only %.2f device reads per get, so its curve mostly measures memory.", device.label, *readsPerGet)
		}
	}
}
