package drive

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"

	"headroom/loadgen/internal/render"
	"headroom/loadgen/target"
	"headroom/workloads"
	"headroom/workloads/keys"
)

// initCommands checks that the target can execute the workload's command templates, if it has any.
func (d *Driver) initCommands() (err error) {
	if len(d.cfg.Workload.Commands) > 0 {
		d.commandSupport, err = render.CheckCommandSupport(d.cfg.Workload, d.cfg.Target)
	}
	return err
}

// DropKeyPrefix makes the command templates of later phases send their keys without the key prefix.
func (d *Driver) DropKeyPrefix() { d.commandSupport.KeyPrefix = "" }

// maxRedraws returns how many times a closed loop may choose new keys for a command whose server has no free
// connection. A slow server then does not hold back the others, as in memtier_benchmark. The result is zero for an open
// loop, and for sequential keys, which must not be skipped.
func (d *Driver) maxRedraws() int {
	const drawsPerServer = 5 // all draws together miss a given server with a probability of about 1 to 3 %
	w := d.cfg.Workload
	isSequential := func(k workloads.KeySpace) bool { return k.Keys.Distribution == keys.Sequential }
	if d.cfg.isOpenLoop() || w.Keys.Distribution == keys.Sequential || slices.ContainsFunc(w.KeySpaces, isSequential) {
		return 0
	}
	return drawsPerServer * (d.cfg.numServers() - 1)
}

// LimitGrowth makes the command templates of later phases wait until the quota q allows the memory growth that they may
// cause on the server. A nil q removes the limit.
func (d *Driver) LimitGrowth(q *target.Quota) { d.quota = q }

func (d *Driver) renderConfig(position *atomic.Uint64, rng *rand.Rand) render.Config {
	values := d.valueGen
	fill := func(buf []byte, seed uint64) { values.fill(buf, seed, float64(len(buf))/values.compressionRatio) }
	return render.Config{Workload: d.cfg.Workload, Support: d.commandSupport, Place: d.chooserContext(position), Rand: rng, Fill: fill}
}

// initRenderers creates the lane's renderer for each command template.
func (l *lane) initRenderers() error {
	d := l.driver
	l.drawsByPosition = d.cfg.Workload.DrawsByPosition()
	for i, c := range d.cfg.Workload.Commands {
		r, err := render.New(d.renderConfig(&d.positions.commands[i], l.rng), c.Template)
		if err != nil {
			return err
		}
		l.renderers = append(l.renderers, r)
	}
	return nil
}

// collectionKeyBit distinguishes the key of a replayed command from the record with the same number.
const collectionKeyBit = 1 << 32

// chooseCommandKey sets the key of a replayed command. Other commands get their keys in prepareCommand.
func (l *lane) chooseCommandKey(s *slot) {
	if l.replay != nil {
		s.key = uint64(l.replay.nextRequest.Key) | collectionKeyBit
	}
}

// prepareCommand renders the slot's command template into l.op. The retry of an operation that the target did not
// accept uses the same keys.
func (l *lane) prepareCommand(s *slot) {
	switch r := l.renderers[s.kind-workloads.FirstCommand]; {
	case l.replay != nil:
		key := uint32(s.key) // drops collectionKeyBit
		r.RenderForKey(&l.op, int64(key), l.replay.Trace.NumMembers(s.kind, key))
	case l.held.hasKey: // this is a retry
		r.RenderSameKeys(&l.op)
	case l.position > 0: // the keys depend on the operation's number, which counts from 1
		r.RenderAt(&l.op, l.position-1)
		l.position = 0 // a redraw needs other keys
	default:
		r.RenderNext(&l.op)
	}
}

// LoadCommands executes the workload's load steps, one at a time, and returns the number of their operations.
func (d *Driver) LoadCommands(ctx context.Context, progress func(BulkProgress)) (total int64, _ error) {
	w := d.cfg.Workload
	for i, step := range w.LoadSteps {
		var position atomic.Uint64
		r, err := render.New(d.renderConfig(&position, rand.New(rand.NewPCG(d.cfg.Seed, ^uint64(i)))), step.Template)
		if err != nil {
			return total, err
		}

		prepare := r.RenderCombination
		if step.Times > 0 {
			prepare = func(op *target.Op, i uint64) {
				position.Store(i) // a retry must not skip a sequential key
				if w.DrawsByPosition() {
					r.RenderAt(op, i)
				} else {
					r.RenderNext(op)
				}
			}
		}

		pass := Pass{Count: uint64(w.LoadCount(step))}
		if progress != nil {
			pass.Progress = func(p BulkProgress) {
				progress(BulkProgress{Done: total + p.Done, Total: w.LoadStepsTotal(), Left: p.Left})
			}
		}

		// A step without keys, such as FUNCTION LOAD, prepares a server. Every primary needs it.
		if slots := d.commandSupport.ShardSlots; len(slots) > 0 && len(step.Keys()) == 0 && step.Times == 0 {
			count := pass.Count
			pass = Pass{Count: count * uint64(len(slots))}
			prepare = func(op *target.Op, i uint64) {
				r.RenderCombination(op, i%count)
				op.Key = uint64(slots[i/count])
			}
		}
		if err := d.RunCommandPass(ctx, pass, prepare); err != nil {
			return total, fmt.Errorf("load step %d (%.60s): %w", i+1, step.Source[0], err)
		}
		total += w.LoadCount(step)
	}
	return total, nil
}

// RunCommandPass is like RunPass for the commands that prepare builds. It uses neither p.Op nor p.Key, and ends at the first
// command that the server rejects. The calls of prepare do not overlap.
func (d *Driver) RunCommandPass(ctx context.Context, p Pass, prepare func(op *target.Op, i uint64)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if p.PipelineDepth == 0 {
		p.PipelineDepth = bulkOpsInFlight // a PipelineDepth selects one lane, which submits each request before it prepares the next
	}
	p.Key = func(i uint64) uint64 { return i }
	return d.runBulk(ctx, &passJob{Pass: p, prepareCommand: prepare, abort: cancel}, 1, int64(p.Count), p.Progress)
}

// commandsNotAudited describes the part of w that the audit does not cover, or returns "" if w issues no commands.
func commandsNotAudited(w *workloads.Workload) string {
	var names []string
	for _, c := range w.IssuedCommands() {
		names = append(names, c.Name)
	}
	if len(names) == 0 {
		return ""
	}
	return "lost, stale or corrupt data of command templates (" + strings.Join(names, ", ") + ")"
}
