package keycopy

import (
	"maps"
	"math"
	"slices"

	"headroom/loadgen/target/redis"
)

// maxDatabases bounds the search for databases.
const maxDatabases = 1 << 16

// stage is the next pass that a database needs. See the package comment.
type stage uint8

const (
	toInspect stage = iota
	toWrite
	toCheck
	done
)

// database is the progress of one database in the scope.
type database struct {
	number   int    // on the source
	pairName string // see copier.pairName

	stage     stage
	isSetBack bool // the current pass must begin again

	epochs     [2]epoch // by Role, as of the last refresh
	mayReplace bool     // see copier.updateMayReplace

	checked      Checked   // the counts of the last check
	miscounts    int       // the checks that have not agreed with the source's count
	changeCounts [2]string // by Role, the results of side.countChanges before the last check
	isRechecked  bool      // recheckUnreported has repeated the check
}

func (c *copier) sortedDatabases() []*database {
	return slices.SortedFunc(maps.Values(c.databases), func(a, b *database) int { return a.number - b.number })
}

// addDatabases adds the databases in the scope that have their first keys on either side.
func (c *copier) addDatabases() {
	numbers := []int{c.source.spec.DB}
	if !c.source.spec.NamesDB {
		numbers = slices.AppendSeq(slices.Collect(maps.Keys(c.source.hasHadKeys)), maps.Keys(c.target.hasHadKeys))
	}

	for _, number := range numbers {
		if c.databases[number] != nil {
			continue
		}
		db := &database{number: number, pairName: c.pairName(number), stage: done}
		for _, s := range c.sides() {
			db.epochs[s.role] = c.ledger.findEpoch(s.shards, s.number(number))
		}
		c.setBack(db, toWrite)
		c.databases[number] = db
	}
}

// setBack repeats the passes from a stage on. It reports whether that has undone any work.
func (c *copier) setBack(db *database, to stage) (isUndone bool) {
	if c.CheckOnly {
		to = toCheck
	} else if !c.accepted {
		to = toInspect
	}

	isUndone = db.stage > to || !db.isSetBack
	db.stage = min(db.stage, to)
	db.isSetBack = true
	return isUndone
}

// findDatabases counts the databases, and adds those with keys to hasHadKeys. It tries them, because INFO may list none.
func (s *side) findDatabases() error {
	const perRequest = 16

	// A server that accepts any number has one database under all of them.
	replies, err := s.tryDatabases(math.MaxInt32, 1)
	if err != nil {
		return err
	}
	ignoresSelect := replies[0][0].Err == nil

	s.numDatabases = 1
	if s.spec.NamesDB && !ignoresSelect { // the connections have selected it
		s.numDatabases = s.spec.DB + 1
	}
	if !s.hasDatabase(0) {
		return refuse("it ignores SELECT, so it has no database %d", s.spec.DB)
	}
	s.hasHadKeys[s.spec.DB] = true

	for first := 1; first == s.numDatabases && first < maxDatabases && !s.spec.NamesDB && !ignoresSelect; first += perRequest {
		if replies, err = s.tryDatabases(first, perRequest); err != nil {
			return err
		}
		for _, list := range replies {
			for i := 0; i < perRequest && list[2*i].Err == nil; i++ {
				s.numDatabases = max(s.numDatabases, first+i+1)
				if page := list[2*i+1].Words(); !slices.Equal(page, []string{"0", ""}) { // the cursor, and an empty list
					s.hasHadKeys[first+i] = true
				}
			}
		}
	}
	return nil
}

// tryDatabases returns the replies of each primary to SELECT and SCAN, for n databases.
func (s *side) tryDatabases(first, n int) ([][]redis.Reply, error) {
	if err := s.Select(s.spec.DB); err != nil {
		return nil, err
	}
	var commands [][]string
	for i := range n {
		commands = append(commands, redis.SelectCommand(first+i), []string{"SCAN", "0", "COUNT", "1"})
	}
	commands = append(commands, redis.SelectCommand(s.spec.DB))

	replies := make([][]redis.Reply, len(s.Consoles))
	return replies, s.ForEach(func(i int, c *redis.Console) (err error) {
		replies[i], err = c.Do(commands...)
		for _, r := range replies[i] {
			if r.Err != nil && !isRefusal(r.Err) {
				return r.Err
			}
		}
		return err
	})
}
