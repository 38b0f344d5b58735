package size

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"headroom/loadgen/testbed"
	"headroom/planner/catalog"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/units"
)

const (
	// defaultTypeName is the type of the measured machine, unless Config.Type names one.
	defaultTypeName = planfile.MeasuredType
	// assumedGbps is the peak network bandwidth that is assumed if a machine's interfaces report no speed. The share of
	// this peak that the machine can sustain is an uncertain input of the plan.
	assumedGbps = 10
)

// loadCatalog loads the machine types that the requirements name.
func (j *job) loadCatalog() ([]catalog.MachineType, error) {
	if files := j.Requirements.Catalogs; len(files) > 0 {
		return catalog.Load(files)
	}
	return catalog.Load(catalog.DefaultNames())
}

// checkCatalog rejects machine types that are in no catalog. It adds a note if Config.Type has a different number of
// vCPUs than the measured machine.
func (j *job) checkCatalog() error {
	types, err := j.loadCatalog()
	if err != nil {
		return err
	}
	for _, pattern := range j.Requirements.Types {
		if !slices.ContainsFunc(catalog.WithDisks(types), func(t catalog.MachineType) bool { return t.Match([]string{pattern}) }) {
			return fmt.Errorf("catalog.types: no type matches %q; headroom-planner catalog lists them", pattern)
		}
	}
	if j.Type == "" {
		return nil
	}
	i := catalog.IndexOfType(types, j.Type)
	switch {
	case i < 0:
		return fmt.Errorf("--type %s: the catalog has no such type; headroom-planner catalog lists them", j.Type)
	case j.USDPerHour > 0 || j.LinkSpeed > 0:
		return errors.New("--type takes price and network bandwidth from the catalog: " +
			"leave out --price and --link-speed, or change the row with --catalog")
	case types[i].VCPU != float64(j.host.Cores):
		j.addNote("%s has %g vCPUs, but this machine has %d. Check --type.", j.Type, types[i].VCPU, j.host.Cores)
	}
	j.Type = types[i].Name
	return nil
}

// restrictToMeasured makes the measured machine the only type that r allows. Without
// Config.Type it writes a catalog with that machine, which has one device like s.
func (j *job) restrictToMeasured(r *requirements.Requirements, s *deviceType) error {
	if j.Type != "" {
		r.Types = []string{j.Type}
		return nil
	}
	devices, gb, price := 0, "", ""
	if s.onDevice() {
		devices, gb = 1, fmt.Sprintf("%.6g", s.capacityBytes/1e9)
	}
	if j.USDPerHour > 0 {
		price = strconv.FormatFloat(j.USDPerHour, 'f', -1, 64)
	}
	base, burst := "", strconv.Itoa(assumedGbps)
	if bits := j.linkSpeed(); bits > 0 {
		base = fmt.Sprintf("%.6g", float64(bits)/1e9)
		burst = base
	}
	path := filepath.Join(j.Dir, plansDir, s.slug()+"-machine.csv")
	if len(r.Catalogs) == 0 { // the other catalogs describe today.type
		r.Catalogs = catalog.DefaultNames()
	}
	r.Catalogs = append(r.Catalogs, path)
	r.Types = []string{defaultTypeName}
	r.Price = catalog.OnDemand
	const header = "type,vcpu,ram_gib,nvme_n,nvme_gb,read_iops,write_iops,net_base_gbps,net_burst_gbps,od_usd_h,confidence,source,date\n"
	row := fmt.Sprintf("%s,%d,%.6g,%d,%s,,,%s,%s,%s,measured,headroom-planner size,%s\n",
		defaultTypeName, j.host.Cores, float64(j.host.MemBytes)/(1<<30), devices, gb, base, burst, price,
		time.Now().UTC().Format(time.DateOnly))
	return os.WriteFile(path, []byte(header+row), 0o644)
}

// linkSpeed returns the bandwidth of this machine, or 0 if it is not known.
func (j *job) linkSpeed() units.BitRate {
	if j.Hosts != nil {
		return cmp.Or(j.LinkSpeed, units.BitRate(j.hostLinkSpeed))
	}
	return cmp.Or(j.LinkSpeed, units.BitRate(testbed.LinkSpeed()))
}
