package keycopy

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
)

// writeScript runs commands only if a key still has the version that the copy has read. It returns nil otherwise.
//
//	ARGV: type, expiry time or "", N, N words of the value, and for each command its length and its words
const writeScript = `
local key, kind, expiry, last = KEYS[1], ARGV[1], ARGV[2], 3 + tonumber(ARGV[3])
local found = redis.call('TYPE', key)
if (found.ok or found) ~= kind then return false end
if expiry ~= '' and redis.call('PEXPIRETIME', key) ~= tonumber(expiry) then return false end
if kind == 'string' and redis.call('GET', key) ~= ARGV[4] then return false end
if kind == 'hash' then
	if 2 * redis.call('HLEN', key) ~= last - 3 then return false end
	for i = 4, last, 2 do
		if redis.call('HGET', key, ARGV[i]) ~= ARGV[i + 1] then return false end
	end
end
while last < #ARGV do
	local first = last + 2
	last = last + 1 + tonumber(ARGV[last + 1])
	redis.call(unpack(ARGV, first, last))
end
return 'OK'`

// maxScriptWords limits the value that writeScript writes, because Lua unpacks at most 8,000 arguments.
const maxScriptWords = 7000

// write gives each key of the target the source's version in one step, unless another client has changed it since it was
// read. If the server allows no script for that, the write is unconditional. A source entry that the server rejects gets
// an obstacle. pairs must not be empty.
func (s *side) write(pairs []*pair) (written, rejected []*pair, _ error) {
	results, err := s.send(pairs, s.conditionalCommands)
	if err != nil {
		return nil, nil, err
	}

	// The user may not run scripts, or the script has met a limit.
	refused := slices.DeleteFunc(slices.Clone(pairs), func(p *pair) bool { return !isRefusal(results[p].Err) })
	if len(refused) > 0 {
		repeated, err := s.send(refused, plainCommands)
		if err != nil {
			return nil, nil, err
		}
		maps.Copy(results, repeated)
	}

	for _, p := range pairs {
		switch err := results[p].Err; {
		case p.source.isCopyable() && redis.IsRejection(err) && !target.IsPermanent(err):
			p.source.obstacle = "the target rejects it: " + err.Error()
			rejected = append(rejected, p)
		case err != nil:
			return nil, nil, s.blame(err)
		case results[p].Text != "":
			written = append(written, p)
		}
	}
	return written, rejected, nil
}

// isRefusal reports whether err is a reply that the server would repeat.
func isRefusal(err error) bool { return redis.IsRejection(err) || !redis.MayRecover(err) }

// loadScript loads writeScript once for each connection, if the server allows that.
func (s *side) loadScript() error {
	if s.scripts != nil {
		return nil
	}
	s.scripts = make([]string, len(s.Consoles))
	return s.ForEach(func(i int, c *redis.Console) error {
		replies, err := c.DoAll([]string{"SCRIPT", "LOAD", writeScript})
		if err == nil {
			s.scripts[i] = replies[0].Text
		} else if isRefusal(err) {
			return nil
		}
		return err
	})
}

// send runs the commands of each key atomically, and returns the last reply of each, with the first error.
func (s *side) send(pairs []*pair, commands func(*pair) [][]string) (map[*pair]redis.Reply, error) {
	if err := s.loadScript(); err != nil {
		return nil, s.blame(err)
	}

	// See Primaries.Do. A single database is selected first, because a full server accepts a DEL only outside a transaction.
	first := pairs[0].Database
	spansDatabases := slices.ContainsFunc(pairs, func(p *pair) bool { return p.Database != first })
	if !spansDatabases {
		if err := s.Select(s.number(first)); err != nil {
			return nil, s.blame(err)
		}
	}

	requests := make([]redis.Request, len(pairs))
	for i, p := range pairs {
		s.hasHadKeys[s.number(p.Database)] = true // a flush may precede the next refresh
		list := commands(p)
		if spansDatabases {
			list = slices.Insert(list, 0, redis.SelectCommand(s.number(p.Database)))
		}
		if len(list) > 1 {
			list = slices.Concat([][]string{{"MULTI"}}, list, [][]string{{"EXEC"}})
		}
		requests[i] = redis.Request{Database: s.number(p.Database), Key: p.Name, Commands: list}
	}
	replies, err := s.Do(requests, replyLimits)
	if err != nil {
		return nil, s.blame(err)
	}

	results := map[*pair]redis.Reply{}
	for i, list := range replies {
		all := slices.Concat(list, list[len(list)-1].Elements()) // EXEC has the results of a transaction
		results[pairs[i]] = redis.Reply{Text: all[len(all)-1].Text, Err: redis.FirstError(list)}
	}
	return results, nil
}

func (s *side) conditionalCommands(p *pair) [][]string {
	plain, script := plainCommands(p), s.scripts[s.Owner(p.Name)]

	isNewString := p.target.kind == absent && p.source.kind == stringKind
	switch {
	case isNewString && p.source.expiresMS == 0:
		return [][]string{append(plain[0], "NX")}
	case isNewString && s.hasExpireTime:
		return [][]string{append(plain[0], "NX", "PXAT", strconv.FormatInt(p.source.expiresMS, 10))}
	case script == "" || max(len(p.source.value), len(p.target.value)) > maxScriptWords:
		return plain
	}

	expiry := ""
	if s.hasExpireTime && p.target.kind != absent {
		expiry = strconv.FormatInt(cmp.Or(p.target.expiresMS, noTTL), 10)
	}
	call := []string{"EVALSHA", script, "1", p.Name, string(p.target.kind), expiry, strconv.Itoa(len(p.target.value))}
	call = append(call, p.target.value...)
	for _, command := range plain {
		call = append(append(call, strconv.Itoa(len(command))), command...)
	}
	return [][]string{call}
}

// plainCommands replaces a key, or deletes it if the source has no copyable one.
func plainCommands(p *pair) [][]string {
	e := p.source
	if !e.isCopyable() {
		return [][]string{{"DEL", e.Name}}
	}

	commands := [][]string{{"SET", e.Name, e.value[0]}}
	if e.kind == hashKind {
		commands = [][]string{{"DEL", e.Name}, append([]string{"HSET", e.Name}, e.value...)}
	}
	if e.expiresMS != 0 {
		commands = append(commands, []string{"PEXPIREAT", e.Name, strconv.FormatInt(e.expiresMS, 10)})
	}
	return commands
}
