package experiment

import (
	"cmp"
	"context"
	"math"
	"runtime"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/testbed"
)

// localMeasurement is the part of a trial that the generator in this process measures.
type localMeasurement struct {
	trial     *Trial
	generator *localGenerator

	cpuTicks                   testbed.CPUTicks // read before the warm-up
	deviceAtStart, deviceAtEnd deviceReading    // read at the start and the end of the measured phase
	meters                     []result.Meter
	drill                      *result.Drill // nil without a failover limit

	auditBefore    result.Audit // the session's audit when the trial began
	auditWritten   result.Audit // the part of the session's audit that audit.csv covers
	wasPartitioned bool         // whether sites were cut off when audit.csv was last written
}

func (l *localGenerator) newMeasurement(t *Trial) measurement {
	m := &localMeasurement{trial: t, generator: l}
	if l.Driver != nil {
		m.auditBefore = l.Driver.Audit()
	}
	m.auditWritten = m.auditBefore
	l.measurement = m
	return m
}

func (m *localMeasurement) prepare(ctx context.Context) error {
	d := m.trial.Driver
	if err := d.Connect(ctx); err != nil {
		return err
	}
	m.trial.Summary.Clients = describeClients(d.Config(), d.PoolUsage(), 0) // for the report of an incomplete run
	if err := m.planWitnesses(ctx); err != nil {
		return err
	}
	m.readBeforeDrill(ctx)
	if err := m.generator.awaitStart(ctx); err != nil {
		return err
	}
	if err := m.trial.Driver.ExpirePreloaded(ctx); err != nil && ctx.Err() == nil {
		return err
	}
	if m.trial.Cluster != nil {
		m.trial.Cluster.ResetRelayStats()
	}
	m.writeAudit(-d.Config().Warmup.Seconds(), d.Audit())
	m.cpuTicks = testbed.ReadCPUTicks()
	return nil
}

func (m *localMeasurement) run(ctx context.Context, startsAt time.Duration, onSecond func(drive.Progress)) (*drive.Report, error) {
	t := m.trial
	l := m.generator

	// A spinning generator keeps waking its other threads, which would take the cores of a target on this machine.
	cfg := t.Driver.Config()
	if cfg.Spins() && t.Summary.Generator.SharedHost && !t.Spec.isPinned() {
		defer testbed.UseHalfOfCores()()
	}

	sampler := testbed.NewSampler(t.Spec.LinkSpeed)
	stopMeter := l.meterCPUs(startsAt)
	measured := false

	report, err := t.Driver.Run(ctx, t.recorder, func(p drive.Progress) {
		sample := sampler.Sample()
		if p.Second == -1 {
			// The warm-up has just ended. Restart the sampler, so that its totals leave it out.
			sampler = testbed.NewSampler(t.Spec.LinkSpeed)
		}

		if p.Second >= 0 {
			if !measured {
				measured = true
				m.deviceAtStart = l.readDeviceCounters()
				t.recorder.recordMarker(t.Driver.Clock().ToWall(startsAt), result.EventPhase, "", result.PhaseMeasured)
			}

			sample.TSec = float64(p.Second + 1) // the end of the second
			sample.InFlight = p.InFlight
			sample.InFlightPeak = p.Lanes.InFlightPeak
			sample.Queued = p.Lanes.Queued
			sample.Shed = p.Lanes.Shed
			sample.TargetSec = p.Lanes.Target.Seconds()
			sample.InFlightSec = p.Lanes.InFlightSec
			sample.LookedSec = p.Lanes.LookedSec
			sample.Looks = p.Lanes.Looks
			t.recorder.Generator(sample)
			if t.Spec.Metrics != nil {
				t.Spec.Metrics.AddSecond(p.Series, p.InFlight)
			}
		}

		// Unlike latency, a consistency violation also counts during the warm-up.
		m.writeAudit(float64(p.Second+1), p.Audit)
		t.recordFindings(p.Findings)
		onSecond(p)
	})

	m.deviceAtEnd = l.readDeviceCounters()
	t.CPUUse = stopMeter()
	if t.Cluster != nil {
		t.relayStats = t.Cluster.SiteTraffic()
	}
	if !measured {
		sampler = testbed.NewSampler(t.Spec.LinkSpeed) // leave out the warm-up
	}
	m.recordGenerator(sampler)
	return report, err
}

// recordGenerator keeps the meters of the host and of this process.
func (m *localMeasurement) recordGenerator(sampler *testbed.Sampler) {
	m.trial.Summary.Generator.GOMAXPROCS = min(runtime.GOMAXPROCS(0), testbed.Cores()) // a device target has more schedulers than cores
	m.meters = sampler.Meters()
	if ticks := testbed.ReadCPUTicks(); m.trial.Spec.Simulation == nil {
		m.meters = append(m.meters, result.Meter{Name: result.MeterTicks, From: int64(m.cpuTicks.Total), To: int64(ticks.Total)},
			result.Meter{Name: result.MeterSteal, From: int64(m.cpuTicks.Steal), To: int64(ticks.Steal)})
	}
}

// writeAudit writes a row of audit.csv with the counts since the last call. at is the row's t_s.
func (m *localMeasurement) writeAudit(at float64, now result.Audit) {
	added := now.Since(&m.auditWritten)
	isPartitioned := m.trial.isPartitioned()

	// The counts cover the time since the last row, so a partition at either end of that time may have caused them.
	if isPartitioned || m.wasPartitioned {
		m.trial.partitionReadAnomalies += added.StaleReads + added.FalseNotFound
	}
	m.trial.recorder.recordAudit(result.AuditSample{TSec: at, Audit: added})
	m.auditWritten, m.wasPartitioned = now, isPartitioned
}

func (m *localMeasurement) collect(report *drive.Report) (measurementExtras, error) {
	t := m.trial
	l := m.generator
	s := &m.trial.Summary
	s.Device = cmp.Or(l.device, s.Device)
	if c, ok := l.Target.(target.SettingsReporter); ok {
		s.DriverSettings = c.Settings()
	}
	if l.monitor != nil {
		for name, text := range l.monitor.RawStats() {
			t.recorder.writer.WriteNodeStatus(name, text)
		}
	}

	if report == nil {
		s.Audit = m.auditWritten.Since(&m.auditBefore)
		m.writeMeters(nil)
		return measurementExtras{}, nil
	}

	t.Driver.Summarize(report, s)
	s.Clients = describeClients(t.Driver.Config(), report.PoolUsage(), report.InFlightPeak)
	if _, ok := l.Target.(target.Pooler); ok && t.Spec.Pool.Connections > 0 {
		delete(s.DriverSettings, "connections") // describes the default pool
	}

	// The audit counts over the whole session, and the summary covers only this trial.
	m.writeAudit((t.Driver.Clock().Now() - report.MeasuredFrom).Seconds(), s.Audit)
	s.Audit = s.Audit.Since(&m.auditBefore)
	if s.Audit.Witnesses != nil {
		s.Audit.Witnesses.Drill = m.drill
	}
	c := measurementExtras{errorCounts: t.Driver.ErrorCounts(), deviceUse: m.deviceUse()}
	m.writeReport(report)
	return c, nil
}

// writeReport writes the driver's measurements, except for the histograms that the recorder has written.
func (m *localMeasurement) writeReport(report *drive.Report) {
	w := m.trial.recorder.writer
	for _, row := range report.Series {
		w.WriteSeriesRow(row)
	}
	for _, row := range report.Timeline {
		w.WriteTimelineRow(row)
	}
	if report.Stages != nil {
		w.WriteStages(report.StageSamples)
	}
	for _, h := range report.Histories {
		w.WriteHistoryWindow(h)
	}
	for _, x := range report.WaitsAround(m.trial.faultTimes(report)) {
		w.WriteWaitSample(x)
	}
	w.WriteLaneHistograms(report.LaneLagHistograms(), report.MeasuredFromWall, report.MeasuredFromWall.Add(report.Duration))
	m.writeMeters(report.Meters)
}

// writeMeters writes the counters of the session, of the trial and of the driver.
func (m *localMeasurement) writeMeters(driver []result.Meter) {
	meters := slices.Concat(m.generator.meters, m.meters, driver, m.trial.Summary.Clients.Meters())
	if s := m.trial.Spec.Shard; s != nil && s.ClockOffsetMS != nil {
		meters = append(meters, result.Meter{Name: result.MeterClockOffset, To: int64(math.Round(1e6 * *s.ClockOffsetMS))},
			result.Meter{Name: result.MeterClockError, To: int64(math.Round(1e6 * *s.ClockErrorMS))})
	}
	slices.SortFunc(meters, func(a, b result.Meter) int { return strings.Compare(a.Name, b.Name) })
	for _, x := range meters {
		m.trial.recorder.writer.WriteMeter(x)
	}
}

func (m *localMeasurement) verdicts([]result.Verdict) []result.Verdict {
	t, list := m.trial, m.generator.deviceVerdicts()
	if m.generator.monitor != nil {
		list = append(list, t.evictionVerdicts("")...)
	}
	return slices.Concat(list, t.addShardToSummary(), t.Spec.ReplayVerdicts(), t.interferenceVerdicts())
}
