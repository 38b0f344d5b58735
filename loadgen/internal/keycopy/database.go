package keycopy

import (
	"maps"
	"slices"

	"headroom/loadgen/internal/stream"
	"headroom/node/record"
)

// stage is the next pass that a slot needs. See the package comment.
type stage uint8

const (
	suspect stage = iota
	toInspect
	toWrite
	toCheck
	done
)

// database is the progress of one database in the scope.
type database struct {
	number    int    // on the source
	stage     stage  // the lowest stage of its slots
	suspicion string // the last reason for which slots became suspect
	slots     [stream.NumSlots]slot
	evidence  // the result of the inspection

	changeCounts map[Role]changeCounts // the results of side.countChanges before the check began
	hasReceipts  bool                  // the target has the receipts for a repetition
	isShared     bool                  // the target has the receipt with sharedClaim
	isRechecked  bool                  // recheckUnreported has repeated the check
}

// slot is the progress of the keys in one hash slot of a database.
type slot struct {
	stage  stage
	inPass bool // the current pass covers the slot, which has not been set back since the pass began

	equal, expired, changed, differing int32 // the results of its last check; see Status

	lastDiffering *Key // a pass and a reported change may both find this key, which counts once
}

func (c *copier) slotOf(k Key) *slot {
	return &c.databases[k.Database].slots[record.RedisSlot([]byte(k.Name))]
}

func (c *copier) sortedDatabases() []*database {
	return slices.SortedFunc(maps.Values(c.databases), func(a, b *database) int { return a.number - b.number })
}

// addDatabases adds the databases in the scope that have their first keys, according to the last refresh.
func (c *copier) addDatabases() error {
	numbers := map[int]bool{}
	for _, s := range c.sides() {
		maps.Copy(numbers, s.hasHadKeys)
		if s.isHeadroom { // a node's INFO covers only a sample of its own keys
			for number := range int(record.RedisDatabases) {
				numbers[number] = true
			}
		}
	}
	if c.source.spec.NamesDB {
		numbers = map[int]bool{c.source.spec.DB: true}
	}

	for number := range numbers {
		if c.databases[number] != nil {
			continue
		}

		db := &database{number: number, stage: done, changeCounts: map[Role]changeCounts{}}
		for _, s := range c.sides() {
			if err := s.probeDatabase(number); err != nil {
				return err
			}
			db.changeCounts[s.role] = s.countChanges(number)
		}

		for i := range db.slots {
			db.slots[i].stage = done
		}
		c.setBack(db, toWrite, allSlots)
		c.databases[number] = db
	}
	return nil
}

func allSlots(int) bool { return true }

// setBack makes the selected slots repeat the passes from a stage on. It reports whether that has undone any work.
func (c *copier) setBack(db *database, to stage, selects func(slot int) bool) (isUndone bool) {
	if c.CheckOnly {
		to = toCheck
	} else if !c.accepted {
		to = min(to, toInspect)
	}

	for i := range db.slots {
		if selects(i) {
			isUndone = isUndone || db.slots[i].stage > to || db.slots[i].inPass
			db.slots[i] = slot{stage: min(db.slots[i].stage, to)}
			db.stage = min(db.stage, to)
		}
	}
	return isUndone
}

// beginPass selects the slots at the lowest stage.
func (db *database) beginPass() {
	for i := range db.slots {
		if s := &db.slots[i]; s.stage == db.stage {
			*s = slot{stage: s.stage, inPass: true}
		} else {
			s.inPass = false // a failed pass may have left it set
		}
	}
}

// endPass moves the slots that the whole pass has covered to the next stage.
func (db *database) endPass(next stage) {
	db.stage = done
	for i := range db.slots {
		s := &db.slots[i]
		if s.inPass {
			s.stage = next
			s.inPass = false
		}
		db.stage = min(db.stage, s.stage)
	}
}

// isInPass reports whether the current pass covers a slot of one primary.
func (db *database) isInPass(s *side, primary int) bool {
	for i := range db.slots {
		if db.slots[i].inPass && int(max(s.Slots.Owner[i], 0)) == primary {
			return true
		}
	}
	return false
}

// hasEqualKeys reports whether the check has found a key on both sides.
func (db *database) hasEqualKeys() bool {
	return slices.ContainsFunc(db.slots[:], func(s slot) bool { return s.equal > 0 })
}

// sumChecks updates the results of the check in the status.
func (c *copier) sumChecks() {
	s := &c.status
	s.Equal, s.Expired, s.Changed, s.Differing = 0, 0, 0, 0
	for _, db := range c.databases {
		for _, slot := range &db.slots {
			s.Equal += int64(slot.equal)
			s.Expired += int64(slot.expired)
			s.Changed += int64(slot.changed)
			s.Differing += int64(slot.differing)
		}
	}
}
