package script

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/redis/resp"
)

// evaluate returns the reply of a script with its lines joined, or its rejection. Each command replies OK.
func evaluate(c *Cache, source string) string {
	var out resp.Writer
	command := func([][]byte) ([]byte, int, resp.Error) { return []byte("+OK\r\n"), 0, "" }
	if _, err := c.Run(&out, Call{Source: []byte(source), Command: command}); err != "" {
		return string(err)
	}
	return strings.Join(strings.Fields(string(out.Buf)), " ")
}

// runaways would each take minutes or gigabytes without a limit. big is a string of 1 MB.
var runaways = []string{
	"while true do end",
	"while true do pcall(function() while true do end end) end",
	"while true do xpcall(function() while true do end end, function() return 1 end) end",
	"while true do pcall(error, big) end",
	"local function f() return f() end f()",
	"local function f() return 1 + f() end pcall(f)",
	"local function f() pcall(f) end f()",
	"local function f() ('x'):gsub('.', f) end f()",
	"local function f(...) return f(1, ...) end f()",
	"local function f(n) if n == 0 then return big:byte(1, 7000) end return 1, f(n - 1) end while true do f(500) end",
	"local function f(n) local a, b, c, d, e = 1 local g = function() return a, b, c, d, e end " +
		"while n == 0 do g() end f(n - 1) end f(900)",
	"return string.rep('x', 1e10)",
	"return big:rep(1e300 > 0 and 1e6)",
	"local s = 'x' while true do s = s .. s end",
	"local t = {} for i = 1, 1e9 do t[i * 100] = 1 end",
	"local t = {} for i = 1, 1e9 do t[i * 4] = 1 end",
	"local t = {} for i = 6e7, 1, -1 do table.insert(t, i, 1) end",
	"local t = {} while true do t = {[6e7] = t} end",
	"local t = {} while true do t = {[1] = t} end",
	"local t = {} while true do local u = {} u[6e7] = t t = u end",
	"local t = {} for i = 1, 9000 do t[i * 9] = 1 t[i * 9] = nil end t.x = 1 for i = 1, 200 do next(t, 9) end",
	"local t = {} for i = 1, 9000 do t[i * 9] = 1 t[i * 9] = nil end for i = 1, 200 do next(t, 'unknown') end",
	"local t = {} for i = 1, 9000 do t[i] = 1 t[i] = nil end t[9001] = 1 for i = 1, 2000 do next(t) end",
	"table.insert({}, -2e9, 1)",
	"local t = {} while true do t[#t + 1] = {} end",
	"local t = {} while true do t = {t, x = 1} end",
	"local t = {} while true do local u = {} u.x = t t = u end",
	"local t = {} for i = 1, 1e9 do t[i + .5] = i end",
	"local t = {} for i = 1, 1e5, 4 do t[i] = 1 t[i] = nil end while true do local n = #t end",
	"local t = {} for i = 1, 9000 do t[-i] = 1 t[-i] = nil end t.x = 1 while true do next(t) end",
	"local t = {} for i = 1, 1e9 do table.insert(t, 1, i) end",
	"local t = {} for i = 1, 9000 do t[i] = big end return table.concat(t)",
	"local t = {} for i = 1, 9000 do t[i] = big end table.sort(t)",
	"local t = {} for i = 1, 9000 do t[i] = big end return t",
	"return unpack({}, 1, 2e9)",
	"while true do local t = {big:byte(1, 7000)} end",
	"local other = big .. 'y' while big < other do end",
	"local t = {a = 1} while true do local x = t[big] end",
	"local digits = ('1'):rep(1e6) while true do local x = digits + 1 end",
	"while true do local x = math.fmod(1e308, 1e-300) end",
	"while true do string.format('%.99f', 1e308) end",
	"local t = {} for i = 1, 7000 do t[i] = big end return string.format(('%s'):rep(7000), unpack(t))",
	"return big:gsub('.', big)",
	"return big:gsub('.+', ('%0'):rep(1e4))",
	"return big:find('.-.-.-y')",
	"return ('x'):rep(40):find(('x?'):rep(40) .. ('x'):rep(40) .. 'y')",
	"return big:find(('x?'):rep(1e5))",
	"return big:find('%bxy')",
	"return big:find('[' .. ('y'):rep(1e5) .. ']')",
	"while true do big:find('y', 1, true) end",
	"while true do big:upper() end",
	"while true do redis.sha1hex(big) end",
	"while true do redis.call('set', 'k', big) end",
	"local t = {} t[1] = t return t",
	"local t = {} t[1] = t return cjson.encode(t)",
	"local t = {} for i = 1, 99 do t = {t, t} end return t",
	"local t = {} for i = 1, 99 do t = {t, t} end return cjson.encode(t)",
	"return cjson.decode(('['):rep(5000) .. (']'):rep(5000))",
	"return cjson.decode('[' .. ('[0],'):rep(5e5) .. '0]')",
	"return " + strings.Repeat("(", 20_000) + "-" + strings.Repeat("#", 20_000) + "1" + strings.Repeat(")", 20_000),
	"return 1" + strings.Repeat("+1", 30_000),
	"return {" + strings.Repeat("1,", 30_000) + "}",
	"return " + strings.Repeat("x", 60_000),
	"return {" + strings.Repeat("function()end,", 4000) + "}",
	strings.Repeat(" ", MaxSourceBytes),
}

const withBig = "local big = ('x'):rep(1e6) "

func TestARunawayScriptIsStoppedWithinItsMemory(t *testing.T) {
	testmark.Slow(t)
	for _, source := range runaways {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := evaluate(new(Cache), withBig+source)
		runtime.ReadMemStats(&after)

		if !strings.HasPrefix(got, "UNSUPPORTED") || !strings.Contains(got, "limit") {
			t.Errorf("%.100s = %.200s, want an error that names a limit", source, got)
		}
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 3*MaxCost {
			t.Errorf("%.100s allocates %d MiB", source, allocated>>20)
		}
	}
}

// BenchmarkRunaways shows for how long a script can hold its master's lock.
func BenchmarkRunaways(b *testing.B) {
	for i, source := range runaways {
		b.Run(fmt.Sprint(i), func(b *testing.B) {
			for b.Loop() {
				evaluate(new(Cache), withBig+source)
			}
		})
	}
}

func BenchmarkReleaseOfALock(b *testing.B) {
	var c Cache
	for b.Loop() {
		evaluate(&c, "if redis.call('get', 'k') ~= ARGV[1] then return redis.call('del', 'k') else return 0 end")
	}
}

func TestTheLimitsAdmitLargeButReasonableScripts(t *testing.T) {
	f := func(source, want string) {
		t.Helper()
		if got := evaluate(new(Cache), source); got != want {
			t.Errorf("%s = %.200s, want %s", source, got, want)
		}
	}
	f("local n = 0 for i = 1, 100000 do n = n + i end return n", ":5000050000")
	f("local t = {} for i = 1, 10000 do t[#t + 1] = i end return #table.concat(t)", ":38894")
	f("local t, n = {}, 0 for i = 1, 10000 do t['k' .. i] = 1 end for k in pairs(t) do n = n + 1 t[k] = nil end return n", ":10000")
	f("local t = {} for i = 1, 2000 do t[i] = {id = i} end return #cjson.decode(cjson.encode(t))", ":2000")
	f(withBig+"redis.call('set', 'k', big .. big:upper()) return #big:match('^x+')", ":1000000")
	f("local function f(n) return n == 0 and 0 or 1 + f(n - 1) end return f(900)", ":900")
	f("return select('#', unpack({}, 1, 7000))", ":7000")
	f("local n = 0 for i = 1, 500 do n = n + (pcall(cjson.decode, '{') and 0 or 1) end return n", ":500")
}

func TestAnyNumberCanBeAKey(t *testing.T) {
	for source, want := range map[string]string{
		"local t = {} t[6e7], t[1] = 5, 6 return {t[6e7], #t}":                                                "*2 :5 :1",
		"local t = {} table.insert(t, 6e7, 5) return {next(t)}":                                               "*2 :60000000 :5",
		"local t = {} for i = 0, 60 do t[2^i] = i end return t[2^25]":                                         ":25",
		"return {unpack({[6e7] = 5}, 6e7, 6e7)}":                                                              "*1 :5",
		"return {({[6e7] = 5})[6e7], #{[1] = 5}}":                                                             "*2 :5 :1",
		"return table.concat({[6e7] = 5, [6e7 + 1] = 6}, '', 6e7, 6e7 + 1)":                                   "$2 56",
		"return (('abcdefgh'):gsub('().', {[8] = '!'}))":                                                      "$8 abcdefg!",
		"return cjson.encode({[6e7] = 1, x = 2})":                                                             `$20 {"60000000":1,"x":2}`,
		"return cjson.encode({[3] = 1})":                                                                      "$13 [null,null,1]",
		"return {[3] = 3, [1] = 9, 1, 2, [2] = 9}":                                                            "*3 :1 :2 :3",
		"return ({" + strings.Repeat("1,", 51) + "[50] = 9})[50]":                                             ":9",
		"local t = {} for i = 20000, 1, -1 do t[i] = i end return #t":                                         ":20000",
		"local t, n = {}, 0 for i = 1, 9000 do t[i * 999] = 1 end for k in next, t do n = n + 1 end return n": ":9000",
	} {
		if got := evaluate(new(Cache), source); got != want {
			t.Errorf("%s = %s, want %s", source, got, want)
		}
	}
}

// The model is a table with the same keys as strings.
func TestNumericKeysBehaveLikeOtherKeys(t *testing.T) {
	testmark.Slow(t)
	const source = `math.randomseed(%d)
		local bases = {0, 0, 0, 0, 0, -20, 0.5, 1204332, 2^26 - 10, 2^40}
		local function key() return bases[math.random(#bases)] + math.random(20) end
		local a, b = key(), key()
		local t, model = {[a] = 0, 0, [b] = 0}, {[a .. ''] = 0, ['1'] = 0, [b .. ''] = 0}

		for i = 1, 100 do
			local k, v = key(), math.random(4) > 1 and i or nil
			t[k], model[k .. ''] = v, v
			assert(t[#t + 1] == nil and (#t == 0 or t[#t]), 'the length is no border')
			assert(t[k] == v, 'the write is lost')
		end

		for k, v in pairs(model) do assert(t[tonumber(k)] == v, 'an entry is lost') end
		for k, v in pairs(t) do
			assert(model[k .. ''] == v, 'pairs has an extra entry')
			t[k], model[k .. ''] = math.random(2) == 1 or nil, nil
		end
		return assert(next(model) == nil, 'pairs lacks an entry')`
	for seed := range 200 {
		if got := evaluate(new(Cache), fmt.Sprintf(source, seed)); got != ":1" {
			t.Fatalf("seed %d: %s", seed, got)
		}
	}
}

// Other servers with the Redis protocol have had a wrong reply or a crash for each of these. The replies are Valkey's.
func TestConversionsThatOtherServersGotWrong(t *testing.T) {
	for source, want := range map[string]string{
		"return tonumber(34343.223121)":                     ":34343",
		`return 'id' .. cjson.decode('{"id": 101}').id`:     "$5 id101",
		"return cjson.encode({[1] = 1, [-1] = 2})":          `$14 {"1":1,"-1":2}`,
		"return cjson.encode({15947634569000323, 1e6, {}})": "$29 [1.5947634569e+16,1000000,{}]",
		"error({})":    "-ERR unknown error script: on @user_script:1.",
		"redis.call()": "-ERR Please specify at least one argument for this call script: on @user_script:1.",
	} {
		if got := evaluate(new(Cache), source); got != want {
			t.Errorf("%s = %s, want %s", source, got, want)
		}
	}
}

func TestALongConstructorIsRightOrRejected(t *testing.T) {
	for n := 48; n <= 102; n++ {
		for last, want := range map[string]int{"unpack({1, 1})": n + 2, "x = math.abs(2)": n, "1": n + 1} {
			got := evaluate(new(Cache), "local n = 0 for _, v in ipairs({"+strings.Repeat("1,", n)+last+"}) do n = n + v end return n")
			if got != fmt.Sprint(":", want) && (n%50 != 0 || !strings.HasPrefix(got, "UNSUPPORTED")) {
				t.Errorf("%d elements and %s add up to %s, want %d", n, last, got, want)
			}
		}
	}
}

func TestAScriptReachesNothingOutsideItsRun(t *testing.T) {
	var c Cache
	for _, source := range []string{
		"leak = 1", "redis = nil", "function leak() end", "string.leak = 1", "math.floor, math.leak = 1, 1", "function redis.leak() end",
		"function cjson:leak() end", "table.insert(table, 1)", "table.sort(math)", "table.remove(redis)",
	} {
		if got := evaluate(&c, source); !strings.Contains(got, "Attempt to modify a readonly table") {
			t.Errorf("%s = %s", source, got)
		}
	}

	for _, name := range strings.Fields("leak io os require dofile loadfile load loadstring print debug package module _G getfenv " +
		"setfenv getmetatable setmetatable rawset newproxy coroutine channel") {
		if got := evaluate(&c, "return type("+name+")"); !strings.Contains(got, "'"+name+"'") {
			t.Errorf("%s = %s, want an error", name, got)
		}
	}

	for range 2 {
		if got := evaluate(&c, "table.insert(KEYS, 1) return #KEYS"); got != ":1" {
			t.Errorf("KEYS has %s elements", got)
		}
	}
}

// The race detector finds any write to the libraries, which all runs share.
func TestScriptsRunConcurrently(t *testing.T) {
	const source = "local n = 0 for _ in pairs(math) do n = n + 1 end pcall(table.sort, math) " +
		"return cjson.decode(cjson.encode({('%d'):format('1' + math.random(1)), redis.call('x').ok, n > 0}))"
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			if got, want := evaluate(new(Cache), source), "*3 $1 2 $2 OK :1"; got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
	wg.Wait()
}

func TestTheCacheIsBounded(t *testing.T) {
	testmark.Slow(t)
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}

	for _, filler := range []string{"", strings.Repeat("do local f = function() end end ", 20), strings.Repeat("KEYS.x = #ARGV .. 1 ", 50)} {
		var c Cache
		before := heap()
		for i := range 500 {
			if got, want := evaluate(&c, fmt.Sprint(filler, "return ", i)), fmt.Sprint(":", i); got != want {
				t.Fatalf("got %s, want %s", got, want)
			}
			if i%50 == 49 && heap()-before > 2*maxCachedBytes {
				t.Fatalf("%d scripts like %.40q take %d KiB", len(c.bySource), filler, (heap()-before)>>10)
			}
		}
	}
}

func FuzzRun(f *testing.F) {
	f.Add("local a, b = ('x1'):match('(%a)(%d)') return {cjson.decode('[\"\\\\n\"]'), ('%5.1f'):format(b), a:gsub('[^%]]', '%0')}")
	f.Fuzz(func(t *testing.T, source string) {
		if got := evaluate(new(Cache), source); strings.Contains(got, "runtime error") && !strings.Contains(source, "runtime") {
			t.Error(got)
		}
	})
}

func TestASpareThreadChangesNeitherReplyNorCost(t *testing.T) {
	sources := []string{
		"local a, b, c = 1, 2, 3 local function f() return a + b + c end return f()",
		"local a, b, c, d return type(a) .. type(d)",
		"local secret = 'x' return pcall(function() error(secret) end)",
		"local function deep(n) if n == 0 then return 0 end return 1 + deep(n - 1) end return deep(200)",
		"local t = {} for i = 1, 3 do t[i] = function() return i end end error(t[2]())",
		"return select('#', ...) .. ('1' + 1)",
		"while true do end",
	}
	runOn := func(c *Cache, source string) string {
		var out resp.Writer
		cost, err := c.Run(&out, Call{Source: []byte(source)})
		return fmt.Sprint(string(out.Buf), cost, err)
	}

	for _, first := range sources {
		var used Cache
		for _, second := range sources[:len(sources)-1] {
			runOn(&used, first)
			if got, want := runOn(&used, second), runOn(new(Cache), second); got != want {
				t.Errorf("%s after %s = %q, want %q", second, first, got, want)
			}
		}
	}
}
