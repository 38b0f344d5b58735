package redis

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"headroom/node/record"
)

// request encodes commands, which omit their key and are separated by semicolons.
func request(commands string) []byte {
	q := Request{Database: 1, Key: []byte("key")}
	var calls []byte
	for command := range strings.SplitSeq(commands, ";") {
		args := bytes.Split([]byte(command), []byte(" "))
		i, _ := Find(args[0])
		calls = Commands[i].AppendCall(calls, args[1:])
	}
	return append(q.AppendHead(nil), calls...)
}

func apply(t testing.TB, old []byte, nowMS int64, commands string) Result {
	t.Helper()
	r, err := new(Executor).Apply(request(commands), Stored{Exists: old != nil, Bins: record.Body(old).RawBins()}, nowMS)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestTheStoredFormIsFixed(t *testing.T) {
	for commands, want := range map[string]string{
		"set v":                   "\x06redis1\x02" + "\x14k\x03key" + "\x14s\x01v",
		"hset f vv;pexpireat 258": "\x06redis1\x03" + "\x11e\x02\x01\x00\x00\x00\x00\x00\x00" + "\x14h\x05\x01f\x02vv" + "\x14k\x03key",
	} {
		if got := apply(t, nil, 0, commands).Body; string(got) != want {
			t.Errorf("%s stores %q, want %q", commands, got, want)
		}
	}
}

func TestAPlainSetHasTheResultOfTheGeneralPath(t *testing.T) {
	earlier := []string{"get", "set old", "set old px 1", "set old ex 100", "hset f v", "hset f v;expire 100", "append x"}
	var e Executor // keeps the state of earlier requests
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		before, _ := e.Apply(request(earlier[r.IntN(len(earlier))]), Stored{}, 0)
		stored := Stored{Exists: before.Body != nil, Bins: record.Body(bytes.Clone(before.Body)).RawBins()}

		size := r.IntN(1 << r.IntN(12))
		if seed%10 == 0 {
			size = record.MaxSize - r.IntN(40) // some of these fit
		}
		q := Request{Database: uint8(r.IntN(record.RedisDatabases)), RESP3: r.IntN(2) == 0, Key: make([]byte, r.IntN(4))}
		calls := Named([]byte([]string{"set", "mset"}[r.IntN(2)])).AppendCall(nil, [][]byte{bytes.Repeat([]byte{byte(seed)}, size)})
		if _, ok := cutPlainSet(calls); !ok {
			t.Fatalf("seed %d: the call is not a plain SET", seed)
		}

		var general Executor
		general.Load(stored, 1000)
		want, wantErr := general.applyCalls(&q, calls)
		got, err := e.Apply(append(q.AppendHead(nil), calls...), stored, 1000)
		if err != wantErr || (err == nil && !reflect.DeepEqual(got, want)) {
			t.Fatalf("seed %d: got %.80v and %v, want %.80v and %v", seed, fmt.Sprint(got), err, fmt.Sprint(want), wantErr)
		}
	}
}

func TestAKeyLivesExactlyAsLongAsItsTTL(t *testing.T) {
	stored := apply(t, nil, 10_500, "set 5 px 1500;incr")
	if stored.Expiry != 13 {
		t.Errorf("the index expires the key at %d s, want 13", stored.Expiry)
	}

	f := func(nowMS int64, command, want string) {
		t.Helper()
		if got, _, _ := CutSized(apply(t, stored.Body, nowMS, command).Response); string(got) != want+"\r\n" {
			t.Errorf("%s at %d ms = %q, want %s", command, nowMS, got, want)
		}
	}
	f(10_500, "ttl", ":2")
	f(10_501, "ttl", ":1")
	f(12_000, "pttl", ":0")
	f(12_000, "incr", ":7")
	f(12_001, "pttl", ":-2")
	f(12_001, "incr", ":1")
}

func TestOnlyCommandsThatNeedTheValueReadIt(t *testing.T) {
	for command, want := range map[string]Dependency{
		"set v": OnNothing, "set v EX 5": OnNothing, "setex 5 v": OnNothing, "unlink": OnExistence,
		"set v nx": OnValue, "set v get": OnValue, "set v keepttl": OnValue, "expire 5": OnValue,
	} {
		args := bytes.Fields([]byte(command))
		i, _ := Find(args[0])
		if got := Commands[i].DependencyOf(args[1:]); got != want {
			t.Errorf("%s depends on %d, want %d", command, got, want)
		}
	}
}

func TestTheWorkOfARequestIsLimited(t *testing.T) {
	if _, err := new(Executor).Apply(request(strings.Repeat("setrange 1000000 x;del;", 20)+"get"), Stored{}, 0); err != record.ErrTooBig {
		t.Errorf("got %v, want ErrTooBig", err)
	}
}

func TestAnIndexedHashForgetsDeletedFields(t *testing.T) {
	const commands = "hset a 3 c 4;hdel b c;hset c 5 a 6"
	got := apply(t, nil, 0, "hset a 1 b 2;hdel a;"+strings.Repeat("hget a;", maxLinearSearches)+commands)
	if want := apply(t, nil, 0, "hset a 6 c 5"); !bytes.Equal(got.Body, want.Body) {
		t.Errorf("got %q, want %q", got.Body, want.Body)
	}
}

func TestAHashStoresTheFieldsOfAPlainList(t *testing.T) {
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		var body []byte
		var want [][2]string
		for range 30 {
			// A request may end before or after its hash gets an index.
			var commands, replies []string
			for range 1 + random.IntN(2*maxLinearSearches) {
				name := strings.Repeat("n", 9*random.IntN(20))
				value := strings.Repeat("v", []int{0, 1, 127, 128, 255, 16384}[random.IntN(6)])
				i := slices.IndexFunc(want, func(f [2]string) bool { return f[0] == name })

				command, reply := "hset "+name+" "+value, 0
				switch choice := random.IntN(4); {
				case choice == 0 && i >= 0:
					command, reply = "hdel "+name, 1
					want = slices.Delete(want, i, i+1)
				case choice == 1 && i >= 0:
					command, reply = "hstrlen "+name, len(want[i][1])
				case choice == 2:
					command, reply = "hlen", len(want)
				case i >= 0:
					want[i][1] = value
				default:
					want, reply = append(want, [2]string{name, value}), 1
				}
				commands = append(commands, command)
				replies = append(replies, string(appendSized(nil, fmt.Sprintf(":%d\r\n", reply))))
			}

			r := apply(t, body, 0, strings.Join(commands, ";"))
			if r.Changed {
				body = r.Body
			}

			var packed []byte
			for _, f := range want {
				packed = appendSized(appendSized(packed, f[0]), f[1])
			}
			stored, _ := record.Body(body).Get(hashBin)
			if got, _ := stored.Bytes(); !bytes.Equal(got, packed) || string(r.Response) != strings.Join(replies, "") {
				t.Fatalf("seed %d: %d bytes are stored with the replies %q, want %d and %q", seed, len(got), r.Response, len(packed), replies)
			}
		}
	}
}

func TestACorruptHashHasTheWrongType(t *testing.T) {
	for _, packed := range []string{"\x01f", "\x01f\x02v", "\x01f\x01v\x80", "\x01f\x01v\x7f", "\x01f\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"} {
		body, _ := record.AppendBody(nil, "", record.Value{}, []record.Bin{{Name: hashBin, Value: record.Bytes([]byte(packed))}})
		if r := apply(t, body, 0, "hset f w"); r.Changed || !bytes.Contains(r.Response, []byte(errWrongType)) {
			t.Errorf("HSET in %q replies %q, want WRONGTYPE", packed, r.Response)
		}
	}
}

func TestACommandThatReachesACorruptPartOfALargeHashHasNoEffect(t *testing.T) {
	intact := appendSized(appendSized(nil, "first"), make([]byte, maxCheckedBytes))
	for _, tail := range []string{"\x01f", "\x01f\x02v", "\x01f\x01v\x80", "\x01f\x01v\x7f", "\x01f\xff\xff\xff\xff\xff\x01"} {
		bins := []record.Bin{{Name: hashBin, Value: record.Bytes(append(intact, tail...))}}
		body, _ := record.AppendBody(nil, "", record.Value{}, bins)
		for _, command := range []string{"hset first 1 new 2", "hdel first none", "hget none", "hlen", "hgetall", "hscan 0", "hincrby new 1"} {
			r := apply(t, body, 0, command)
			if want := appendSized(nil, "-"+string(errWrongType)+"\r\n"); r.Changed || !bytes.Equal(r.Response, want) {
				t.Errorf("%s before %q replies %.80q, want only WRONGTYPE", command, tail, r.Response)
			}
		}
	}
}

func FuzzApply(f *testing.F) {
	for _, c := range Commands {
		commands := c.Name + strings.Repeat(" 1", max(c.Arity, -c.Arity, 2)-2)
		f.Add(request(commands), apply(f, nil, 0, "set 7 ex 5").Body)
		f.Add(request(commands), apply(f, nil, 0, "hset 1 2").Body)
	}
	f.Fuzz(func(t *testing.T, request, old []byte) {
		if record.Body(old).Validate() != nil {
			return
		}
		before := slices.Concat(request, old)

		r, err := new(Executor).Apply(request, Stored{Exists: len(old) > 0, Bins: record.Body(old).RawBins()}, 1)
		if err == nil && record.Body(r.Body).Validate() != nil {
			t.Errorf("the new record is corrupt: %q", r.Body)
		}
		if !bytes.Equal(before, slices.Concat(request, old)) {
			t.Error("the input was modified")
		}
	})
}
