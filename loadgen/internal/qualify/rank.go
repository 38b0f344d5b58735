package qualify

import (
	"context"
	"errors"
	"path/filepath"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/internal/device"
	"headroom/loadgen/result"
	"headroom/node/disk/emulate"
)

// rank rates the devices of a set that has been tested. The set's search stops at its slowest device, so rank searches
// again for each device alone.
func (q *qualification) rank(ctx context.Context) (list []devicefile.Rating) {
	for _, tested := range q.devices {
		rating := tested.rating()
		if q.spec.Load.Rate == 0 && !tested.broken && ctx.Err() == nil {
			q.observer.Logf("%s alone:", tested.Path)
			if alone, err := q.searchAlone(ctx, *tested); err != nil {
				q.observer.Logf("warning: %s is rated only within the set: %v", tested.Path, err)
			} else if ctx.Err() == nil {
				rating = alone
			}
		}

		if tested.Profile != "" {
			rating.Profile = filepath.Join(tested.dir, tested.Profile)
		} else if spec, err := emulate.ParseSpec(q.spec.Paths[tested.index]); err == nil {
			rating.Profile = spec.Profile
		}
		rating.Device = q.spec.Paths[tested.index]
		list = append(list, rating)
	}

	devicefile.Rank(list)
	return list
}

// searchAlone searches for the highest rate of one device. It works on a copy of the device's state, and writes a run
// folder beside the device's own.
func (q *qualification) searchAlone(ctx context.Context, tested testedDevice) (_ devicefile.Rating, err error) {
	tested.index = 0 // only the first device reports its status
	tested.dir += "-alone"
	tested.ID += "-alone"
	tested.Report = nil
	tested.Profile, tested.boundNotes = "", nil
	tested.Verdicts = []result.Verdict{}
	tested.folderFailed = false

	if tested.writer, err = result.Create(tested.dir); err != nil {
		return devicefile.Rating{}, err
	}
	defer func() {
		if tested.writer != nil {
			err = errors.Join(err, tested.writer.Close())
		}
	}()

	alone := &qualification{spec: q.spec, observer: q.observer, runLoad: q.runLoad, devices: []*testedDevice{&tested}}
	if err := alone.searchAndRunFinal(ctx); err != nil {
		return devicefile.Rating{}, alone.savePartialResult(ctx, err)
	}
	err = tested.finish()

	rating := tested.rating()
	switch next := tested.nextHigherStep().Outcome; {
	case tested.Outcome == devicefile.Passed && next == devicefile.Failed:
		rating.Bound, rating.Note = devicefile.Exact, ""
	case tested.Outcome == devicefile.Passed && next == devicefile.Inconclusive:
		rating.Note = "the test machine limited the search"
	}
	return rating, err
}

// rating returns what the final run says about the device's highest rate, without its name.
func (t *testedDevice) rating() devicefile.Rating {
	r := devicefile.Rating{Rate: t.Rate, Bound: devicefile.AtLeast, Origin: "measured",
		Note: "no higher rate was tried"}
	if t.isEmulated() {
		r.Origin = "emulated"
	}
	switch t.Outcome {
	case devicefile.Failed:
		r.Bound, r.Note = devicefile.Below, t.Reason
	case devicefile.Inconclusive:
		r.Rate = 0
		r.Bound = devicefile.Unknown
		r.Note = t.Reason
		return r
	}

	for _, slice := range t.Slices {
		p99 := slice.Streams[device.Reads].Response.P99
		if p99 != nil && (r.ReadP99US == nil || *p99/t.dilation > *r.ReadP99US) {
			r.ReadP99US = new(*p99 / t.dilation)
		}
	}
	return r
}
