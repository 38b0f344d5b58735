package redis_test

import (
	"crypto/sha1"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"headroom/hack/testmark"
)

// luaGrammar generates scripts whose results Lua 5.1 defines. They depend on no order of keys, and on no length of a
// table with holes. No constant is -0, which would change the sign of all zeros in its function.
var luaGrammar = map[string]string{
	"SCRIPT": "local n,m,s,t = NUM , NUM , STR ,{ INT , INT , INT }; STMT ; STMT ; STMT ; return RESULT",
	"RESULT": "ANY|ANY|{n,s,t,m}|{ ANY ,{ ANY }, ANY }|{ NUM ..'', tostring( NUM )}|{ok= STR }|redis.error_reply('MY\\32x')|{err='ERR\\32x'}|" +
		"redis.status_reply('fine')|{ MATCH }|{ MATCH }|CALL|n,m",
	"STMT": "n= NUM|s= STR|n,m=m,n|t[1],t[2],n=t[2],t[1], NUM|t[#t+1]= INT|table.insert(t, INT )|table.insert(t,1, INT )|table.remove(t,2)|" +
		"table.sort(t)|table.sort(t,function(a,b) return a>b end)|if BOOL then STMT else STMT end|for i='1',3 do n=n+i; STMT end|" +
		"for k,v in pairs(t) do m=m+k*v end|for k,v in ipairs(t) do s=s..v end|for w in string.gmatch( STR , PATTERN ) do s=s..'/'..w end|" +
		"local function f(x,...) n=n+select('#',...) return x>0 and f(x-1,x,...) end; pcall(error,'x'); f(2)|" +
		"pcall(function() STMT ; error({}) end)|local o={}; function o:f(x) return self==o and x end; n=o:f( NUM )|" +
		"local x= NUM ; local g=function() x=x+1 return x end; g(); m=g()|repeat local x= INT ; n=x until x==n|" +
		"for k,v in next,t do m=m+k*v end|t={ INT , INT , INT ,a=math.abs( INT )}|local x=1; x= ANY and ANY ; s=type(x)|" +
		"local x=1; x=( ANY or ANY ) and x; s=type(x)|local g; for i=1,3 do if i==2 then local x= INT ; g=function() return x end; break end end; " +
		"local a,b,c,d,e,f=4,5,6,7,8,9; m=g()|" +
		"n= BOOL and n or m|s= BOOL and STR or s|CALL|CALL|CALL|CALL",
	"CALL": "redis.call( COMMAND )|redis.pcall( COMMAND )|server.call( COMMAND )",
	"COMMAND": "'get',KEYS[1]|'SET',KEYS[1], ARG|'set',KEYS[1], ARG ,'nx'|'incrby',KEYS[1], INT|'append',KEYS[1], STR|'del',KEYS[1]|" +
		"'hset',KEYS[1], STR , ARG|'hgetall',KEYS[1]|'hmget',KEYS[1],'a', STR|'hincrby',KEYS[1],'a', INT|'hdel',KEYS[1], STR|'mget',KEYS[1]|" +
		"'pexpireat',KEYS[1],4e12|'pexpiretime',KEYS[1]|'type',KEYS[1]|'exists',KEYS[1]|'get'|'get',{}",
	"ARG": "STR|INT|FLOAT",
	"ANY": "NUM|STR|BOOL|nil|CALL|type( CALL )|tonumber( STR )|tonumber(string.sub( STR ,1,9),16)|cjson.decode(cjson.encode({ STR , INT ,{}}))|unpack(t)|" +
		"cjson.decode('{\"a\":[1.5e1,\"\\\\u00e9\\\\n\\255\",null,true]}').a|(pcall(cjson.decode, STR ..'}'))|select(-1, NUM , STR )|" +
		"string.byte( STR , INT , INT )",
	"BOOL": "true|false|NUM < NUM|NUM == NUM|STR <= STR|STR ~= STR|not ( BOOL )|( BOOL and BOOL )|( BOOL or BOOL )|CALL == false",
	"INT":  "0|1|2|3|-1|-2|7|010|0x1f|100",
	"FLOAT": "0.1|1/3|-2.5|1e15|1e14|2^53|2^63|1e19|1e-5|1.25e-7|0.000123|1700000000123.5|1798745757601136|123456789012345678|1e300|" +
		"math.huge",
	"NUM": "INT|INT|INT|FLOAT|FLOAT|#( STR )|( NUM + NUM )|( NUM - INT )|( -3 * FLOAT )|( NUM /7)|( NUM %3)|( INT %-2.5)|('010'+ INT )|" +
		"(-'1e2')|math.floor( NUM )|math.ceil( NUM )|math.max( NUM , NUM )|math.min( NUM ,'2')|math.abs( NUM )|math.fmod( INT ,3)|ARGV[2]*2",
	"STR": "''|'a'|'12'|'1e2'|'\\0321.5\\32'|'key:12:ab(c(d))'|'Hello,\\32World'|'\\255\\200\"/\\n'|ARGV[1]|( STR .. STR )|( STR ..( NUM ))|" +
		"tostring( NUM )|string.sub( STR , INT , INT )|( STR ):upper()|string.lower( STR )|string.rep( STR ,2)|string.reverse( STR )|" +
		"string.format( FORMAT , INT )|string.format('%.3f/%g/%e', FLOAT , FLOAT , FLOAT )|string.format('%5s%-4.2s%q%%', STR , STR , STR )|" +
		"(string.gsub( STR , PATTERN , REPLACEMENT ))|table.concat({ STR , NUM }, STR )|redis.sha1hex( STR )|cjson.encode({a={ STR ,0.1,true}})",
	"FORMAT":      "'%d'|'%5d'|'%-5i.'|'%05d'|'%+d'|'%x'|'%02X'|'%.0f'|'%s'|'%10.4f'|'%.14g'",
	"MATCH":       "string.find( STR , PATTERN )|string.find( STR , PATTERN , INT )|string.find( STR , STR ,1,true)|string.match( STR , PATTERN )|string.gsub( STR , PATTERN , REPLACEMENT , INT )",
	"REPLACEMENT": "'-'|'%0%0'|'<%1>'|'%%'|{a='A',['12']=7}|function(x) return x..'!' end|function() end",
	"PATTERN":     "ITEM|( ITEM .. ITEM )|( ITEM .. ITEM .. ITEM )|('^'.. ITEM )|( ITEM ..'$')",
	"ITEM":        "''|'.'|'%d+'|'(%a*)'|'(.-)'|'[^:]+'|'[a-c%d]?'|'%W'|'()'|'%b()'|'%f[%w]'|':'|'(l)%1'|'%s*'|'[]%p]'|'((%u)%l)'|'%.'",
}

// eval returns a command for conn, which separates arguments at spaces.
func eval(source, args string) string {
	return "eval " + strings.ReplaceAll(source, " ", "\t") + " " + args
}

func randomScript(r *rand.Rand) string {
	command := eval(expandWith(luaGrammar, r, "SCRIPT"), expand(r, "1 K V S"))
	if r.IntN(10) == 0 {
		return "eval_ro" + strings.TrimPrefix(command, "eval")
	}
	return command
}

var luaMessage = regexp.MustCompile(`-ERR user_script:1: .*? script: on`)

// withoutLuaMessages removes the interpreter's own wording from errors.
func withoutLuaMessages(reply string) string { return luaMessage.ReplaceAllString(reply, "-ERR") }

func TestRandomScriptsGetValkeysReplies(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	valkey, node := startValkey(t), dial(t, startCluster(t, 1, nil)[0].RedisAddr())

	var errors, differences int
	scripts := 10 * *pipelines
	for seed := 0; seed < scripts && differences < 10; seed++ {
		command := randomScript(rand.New(rand.NewPCG(uint64(seed), 0)))
		key := strings.Split(command, " ")[3]
		commands := []string{command, "get " + key, "hgetall " + key, "pexpiretime " + key, "del " + key}

		got, want := fmt.Sprintf("%q", node.pipeline(commands...)), fmt.Sprintf("%q", valkey.pipeline(commands...))
		if withoutLuaMessages(got) != withoutLuaMessages(want) {
			t.Errorf("seed %d: %s\n got %s\nwant %s", seed, command, got, want)
			differences++
		}
		if strings.HasPrefix(want, `["-`) {
			errors++
		}
	}
	if errors > scripts/2 {
		t.Errorf("%d of %d scripts fail on Valkey, so they compare little", errors, scripts)
	}
}

func nameOf(source string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(source))) }

func TestAScriptThatIsLoadedOnOneNodeRunsOnAll(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	nodes := startCluster(t, 3, onDevice)
	a, b, c := dial(t, nodes[0].RedisAddr()), dial(t, nodes[1].RedisAddr()), dial(t, nodes[2].RedisAddr())
	const source = "return\tredis.call('incr',KEYS[1])"
	name := nameOf(source)
	run := "evalsha " + name + " 1 n"

	b.expect(run+" -> -NOSCRIPT No matching script. Please use EVAL.", "script exists "+name+" x -> *2 :0 :0")
	a.expect("script load "+source+" -> $40 "+name, "dbsize -> :0", "keys * -> *0")
	flushCluster(t, func() string { return a.do("flushall") }, "+OK")
	b.expect("set n 10 -> +OK", run+" -> :11", "incr n -> :12", "EVALSHA "+strings.ToUpper(name)+" 1 n -> :13")
	c.expect("multi -> +OK", run+" -> +QUEUED", eval("return 7", "0")+" -> +QUEUED", "incr n -> +QUEUED", "exec -> *3 :14 :7 :15")
	c.expect("select 3 -> +OK", run+" -> :1", "evalsha_ro "+name+" 1 n -> -ERR Write commands are not allowed…")

	flushCluster(t, func() string { return a.do("script flush") }, "+OK")
	for _, node := range []*conn{a, b, c} {
		node.expect("script exists "+name+" -> *1 :0", run+" -> -NOSCRIPT…")
	}
	b.expect("multi -> +OK", "incr n -> +QUEUED", run+" -> -NOSCRIPT…", "exec -> -EXECABORT…", "get n -> $2 15")
	c.expect("script load " + source + " -> $40 " + name)
	a.expect(run + " -> :16")
}

func TestARejectedScriptChangesNothing(t *testing.T) {
	t.Parallel()
	c := dial(t, startCluster(t, 1, nil)[0].RedisAddr())
	c.expect("set text old -> +OK", "hset hash f old -> :1")

	for rest, want := range map[string]string{
		"redis.call('get', KEYS[2])":                      "Headroom lets a script use only one key…",
		"pcall(redis.pcall, 'del', KEYS[1], 'other')":     "Headroom lets a script use only one key…",
		"redis.pcall('zadd', KEYS[1], 1, 1)":              "unknown command 'zadd'…",
		"redis.pcall('flushall')":                         "unknown command 'flushall'…",
		"redis.call('eval', 'return', 0)":                 "unknown command 'eval'…",
		"while true do end":                               "the script exceeds…",
		"return cmsgpack.pack(1)":                         "Headroom's scripts have no 'cmsgpack'…",
		"return string.rep('x', 9e6)":                     "the script exceeds…",
		"redis.call('set', KEYS[1], string.rep('x',9e6))": "too large…",
	} {
		c.expect(
			"append text er -> :5", eval("redis.call('setrange', KEYS[1], 0, 'new') "+rest, "2 text other")+" -> -UNSUPPORTED "+want,
			"getset text old -> $5 older",
			"hset hash g 1 -> :1", eval("redis.call('hset', KEYS[1], 'f', 'new') "+rest, "2 hash other")+" -> -UNSUPPORTED "+want,
			"hdel hash g -> :1", "hgetall hash -> *2 $1 f $3 old",
		)
	}

	c.expect(
		eval("return redis.call('get', 'text')", "0")+" -> -UNSUPPORTED Headroom lets a script use only one key…",
		eval("return 1", "2 a")+" -> -ERR Number of keys can't be greater…", eval("return 1", "-1")+" -> -ERR Number of keys can't be negative",
		"script load return( -> -ERR Error compiling script…",
		eval("#!lua flags=no-writes\nreturn redis.call('del', KEYS[1])", "1 text")+" -> -ERR Write commands are not allowed…",
		"multi -> +OK", eval("return 1", "1 a")+" -> +QUEUED", eval("return 1", "1 b")+" -> -UNSUPPORTED Headroom cannot run MULTI…",
	)
}
