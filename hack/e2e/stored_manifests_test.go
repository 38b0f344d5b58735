package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// The archives of kind "manifests" hold the data sets that the generator left in Redis, with their manifests: the keys
// of command templates, and records with the values of valuesFile. NAME.json has the commands that restore a data set.
const valuesFile = "values.txt"

// storedDataSets returns the arguments of the generator that select each data set, by name.
func storedDataSets(dir string) map[string][]string {
	return map[string][]string{
		"templates": {"leaderboard", "--set", "records=2", "--set", "value-size=16B"},
		"values":    {"ycsb-b", "--set", "records=20", "--values", filepath.Join(dir, valuesFile)},
	}
}

func TestStoredDataSetsInRedisAreReusedAndRemoved(t *testing.T) {
	forEachArchive(t, "manifests", writeManifests, func(t *testing.T, dir string) {
		for name, data := range storedDataSets(dir) {
			redis := startRedisConsole(t)
			redis.restore(filepath.Join(dir, name+".json"))
			redis.do("SET", "other", "data")

			data = append(data, "--target", "redis://"+redis.Addr)
			wantSuccessWith(t, "reusing ", program("loadgen"), slices.Concat([]string{"run", "--no-load", "--closed", "1", "--deadline", "1m",
				"--warmup", "0s", "--duration", "1s", "--out", filepath.Join(t.TempDir(), "run")}, data)...)
			wantSuccessWith(t, "", program("loadgen"), append([]string{"clean"}, data...)...)
			if keys := redis.do("KEYS", "*").Words(); !slices.Equal(keys, []string{"other"}) {
				t.Errorf("%s: the keys after clean are %q, want only the other data", name, keys)
			}
		}
	})
}

// writeManifests makes a released generator write an archive of kind "manifests" to dir.
func writeManifests(t *testing.T, dir string) {
	if err := os.WriteFile(filepath.Join(dir, valuesFile), []byte("apple\nbanana\ncherry\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, data := range storedDataSets(dir) {
		redis := startRedisConsole(t)
		wantSuccessWith(t, "", previousProgram(t, "loadgen"),
			append([]string{"load", "--deadline", "1m", "--target", "redis://" + redis.Addr}, data...)...)
		redis.save(filepath.Join(dir, name+".json"))
	}
}

// save writes the commands that restore the server's strings, hashes and sorted sets to a file. Unlike a dump, they
// suit every version of Redis.
func (c redisConsole) save(path string) {
	var commands [][][]byte // JSON would change a string that is not UTF-8
	add := func(words ...string) {
		var command [][]byte
		for _, word := range words {
			command = append(command, []byte(word))
		}
		commands = append(commands, command)
	}
	for _, key := range c.do("KEYS", "*").Words() {
		switch c.do("TYPE", key).Text {
		case "hash":
			add(append([]string{"HSET", key}, c.do("HGETALL", key).Words()...)...)
		case "zset":
			for member := range slices.Chunk(c.do("ZRANGE", key, "0", "-1", "WITHSCORES").Words(), 2) {
				add("ZADD", key, member[1], member[0])
			}
		default:
			add("SET", key, c.do("GET", key).Text)
		}
	}

	text, _ := json.Marshal(commands) // cannot fail for this type
	if err := os.WriteFile(path, text, 0o600); err != nil {
		c.t.Fatal(err)
	}
}

// restore executes the commands that save wrote.
func (c redisConsole) restore(path string) {
	var commands [][][]byte
	if err := json.Unmarshal(readFile(c.t, path), &commands); err != nil {
		c.t.Fatal(err)
	}
	for _, command := range commands {
		var words []string
		for _, word := range command {
			words = append(words, string(word))
		}
		c.do(words...)
	}
}

// The previous release leaves no ledger, so the repetition must not take the keys that the source has lost for deleted ones.
func TestACopyContinuesThatOfThePreviousRelease(t *testing.T) {
	source, target := startRedisConsole(t), startRedisConsole(t)
	args := []string{"copy", "redis://" + source.Addr, "redis://" + target.Addr}
	source.do("SET", "lost", "1")
	wantSuccessWith(t, "1 written", previousProgram(t, "loadgen"), args...)

	source.do("FLUSHALL")
	source.do("SET", "new", "1")
	out, code := runCommand(t, time.Minute, program("loadgen"), append(args, "--overwrite")...)
	if code != 3 || target.do("GET", "lost").Text != "1" {
		t.Errorf("exit code %d, want 3, and the key that the source has lost to remain:\n%s", code, out)
	}
}
