package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"

	"headroom/loadgen/target/redis"
	"headroom/node/client"
	"headroom/node/record"
)

// sessionTTL outlasts a run.
const sessionTTL = time.Hour

// A commandSource chooses the arguments of one connection's operations.
type commandSource struct {
	*commandData
	ctx    context.Context
	random *rand.Rand
	noise  string // random bytes, of which each value is a part
}

func (d *commandData) key(i int) string { return d.name + ":" + strconv.Itoa(i) }
func fieldName(i int) string            { return "f" + strconv.Itoa(i) }

func (s *commandSource) nextKey() string   { return s.key(s.random.IntN(s.keys)) }
func (s *commandSource) nextField() string { return fieldName(s.random.IntN(max(s.fields, 1))) }

func (s *commandSource) nextValue() string {
	return s.noise[s.random.IntN(len(s.noise)-s.valueBytes):][:s.valueBytes]
}

// A replyCheck reports whether a reply shows that a command on the data has succeeded.
type replyCheck func(*redis.Reply, *commandData) bool

func is(text string) replyCheck {
	return func(r *redis.Reply, _ *commandData) bool { return r.Text == text }
}

func endsWith(text string) replyCheck {
	return func(r *redis.Reply, _ *commandData) bool {
		words := r.Words()
		return len(words) > 0 && words[len(words)-1] == text
	}
}

// hasElements does not count nil elements.
func hasElements(n int) replyCheck {
	return func(r *redis.Reply, _ *commandData) bool { return len(r.Sizes()) == n }
}

func isValue(r *redis.Reply, d *commandData) bool     { return r.Size() == d.valueBytes }
func isNonEmpty(r *redis.Reply, _ *commandData) bool  { return r.Size() > 0 }
func isWholeHash(r *redis.Reply, d *commandData) bool { return len(r.Sizes()) == 2*d.fields }
func isPositive(r *redis.Reply, _ *commandData) bool  { return integerOf(r) > 0 }
func isKeyCount(r *redis.Reply, d *commandData) bool  { return integerOf(r) >= d.keys }

func integerOf(r *redis.Reply) int {
	n, _ := strconv.Atoi(r.Text) // zero fails the checks
	return n
}

// A redisConn runs the operations of a row through the Redis protocol.
type redisConn struct {
	*redis.Console
	scriptNames map[string]string // by placeholder
	// wait follows the writes, and makes Valkey wait for its replica. It is nil for other servers.
	wait []string
}

// expand replaces the placeholders in the commands of one operation. $key is the same key in all of them.
func (c *redisConn) expand(template string, s *commandSource) (commands [][]string) {
	key := s.nextKey()
	for line := range strings.SplitSeq(template, ";") {
		var words []string
		for word := range strings.FieldsSeq(line) {
			switch word {
			case "$key":
				words = append(words, key)
			case "$field":
				words = append(words, s.nextField())
			case "$value":
				words = append(words, s.nextValue())
			case "$keys":
				for range batchKeys {
					words = append(words, s.nextKey())
				}
			case "$pairs":
				for range batchKeys {
					words = append(words, s.nextKey(), s.nextValue())
				}
			default:
				words = append(words, cmp.Or(c.scriptNames[word], word))
			}
		}
		commands = append(commands, words)
	}
	return commands
}

// run sends one operation or one pipeline of a row, checks the replies, and returns the number of operations.
func (c *redisConn) run(row *commandRow, s *commandSource) (operations int, _ error) {
	if row.redis == "" {
		return c.scan(s)
	}

	operations = 1
	if strings.HasSuffix(row.name, pipelinedSuffix) {
		operations = pipelineDepth
	}
	var commands [][]string
	for range operations {
		commands = append(commands, c.expand(row.redis, s)...)
	}
	perOperation := len(commands) / operations

	waits := row.writes && c.wait != nil
	if waits {
		commands = append(commands, c.wait)
	}
	replies, err := c.DoSizes(commands...)
	if err = cmp.Or(err, redis.FirstError(replies)); err != nil {
		return 0, err
	}

	for i := range operations {
		if r := &replies[(i+1)*perOperation-1]; !row.want(r, row.data) {
			return 0, fmt.Errorf("unexpected reply %q, of size %d and with %d elements", r.Text, r.Size(), len(r.Elements()))
		}
	}
	if last := &replies[len(replies)-1]; waits && !is("1")(last, nil) && !endsWith("1")(last, nil) {
		return 0, errors.New("the replica has not confirmed the write")
	}
	return operations, nil
}

func (c *redisConn) scan(s *commandSource) (keys int, _ error) {
	for cursor := ""; cursor != "0"; {
		replies, err := c.DoAll([]string{"SCAN", cmp.Or(cursor, "0"), "COUNT", strconv.Itoa(batchKeys)})
		if err != nil {
			return 0, err
		}
		cursor = replies[0].Words()[0]
		keys += len(replies[0].Sizes()) - 1
	}
	return keys, expectSuccess(keys >= s.keys, nil)
}

// expectSuccess returns err, or an error if a result is not as expected.
func expectSuccess(ok bool, err error) error {
	if err == nil && !ok {
		return errors.New("the result is incomplete")
	}
	return err
}

// A recordOperation is one operation in the native protocol and in Aerospike's. Both use the same records.
type recordOperation struct {
	native    func(*client.Client, *commandSource) error
	aerospike func(*aerospikeClient, *commandSource) error
}

// An aerospikeClient is the official client.
type aerospikeClient struct {
	*as.Client
	namespace string
}

func (c *aerospikeClient) nextKey(s *commandSource) *as.Key {
	key, _ := as.NewKey(c.namespace, s.name, s.nextKey()) // any string is a valid key
	return key
}

func (d *commandData) nativeKey(key string) client.Key {
	return client.Key{Set: d.name, Value: record.String(key)}
}

func (s *commandSource) nextNativeKey() client.Key { return s.nativeKey(s.nextKey()) }

func (s *commandSource) nextBins() (bins []record.Bin) {
	for i := range max(s.fields, 1) {
		bins = append(bins, record.Bin{Name: fieldName(i), Value: record.String(s.nextValue())})
	}
	return bins
}

// A missing record is an error in both clients.
var (
	getRecord = &recordOperation{
		func(c *client.Client, s *commandSource) error {
			r, err := c.Get(s.ctx, s.nextNativeKey())
			return expectSuccess(len(r.Bins) > s.valueBytes*max(s.fields, 1), err)
		},
		func(c *aerospikeClient, s *commandSource) error {
			r, err := c.Get(nil, c.nextKey(s))
			return expectSuccess(err == nil && len(r.Bins) == max(s.fields, 1), err)
		},
	}
	putRecord = &recordOperation{
		func(c *client.Client, s *commandSource) error { return c.Put(s.ctx, s.nextNativeKey(), s.nextBins()) },
		func(c *aerospikeClient, s *commandSource) error {
			policy := *c.DefaultWritePolicy
			policy.RecordExistsAction = as.REPLACE
			return c.PutBins(&policy, c.nextKey(s), as.NewBin(fieldName(0), s.nextValue()))
		},
	}
	addToBin = &recordOperation{
		func(c *client.Client, s *commandSource) error {
			_, err := c.Operate(s.ctx, s.nextNativeKey(), []record.Op{{Kind: record.OpAdd, Bin: "n", Value: record.Int(1)}})
			return err
		},
		func(c *aerospikeClient, s *commandSource) error {
			return c.AddBins(nil, c.nextKey(s), as.NewBin("n", 1))
		},
	}
	readTTL = &recordOperation{
		func(c *client.Client, s *commandSource) error {
			r, err := c.GetHeader(s.ctx, s.nextNativeKey())
			return expectSuccess(r.Expiry > 0, err)
		},
		func(c *aerospikeClient, s *commandSource) error {
			r, err := c.GetHeader(nil, c.nextKey(s))
			return expectSuccess(err == nil && r.Expiration != as.TTLDontExpire, err)
		},
	}
	touchRecord = &recordOperation{
		func(c *client.Client, s *commandSource) error { return c.Touch(s.ctx, s.nextNativeKey(), sessionTTL) },
		func(c *aerospikeClient, s *commandSource) error {
			policy := *c.DefaultWritePolicy
			policy.Expiration = uint32(sessionTTL.Seconds())
			return c.Touch(&policy, c.nextKey(s))
		},
	}
	readBin = &recordOperation{
		func(c *client.Client, s *commandSource) error {
			r, err := c.Operate(s.ctx, s.nextNativeKey(), []record.Op{{Kind: record.OpRead, Bin: s.nextField()}})
			return expectSuccess(err == nil && !r.Results[0].Value.IsNil(), err)
		},
		func(c *aerospikeClient, s *commandSource) error {
			r, err := c.Get(nil, c.nextKey(s), s.nextField())
			return expectSuccess(err == nil && len(r.Bins) == 1, err)
		},
	}
	writeBin = &recordOperation{
		func(c *client.Client, s *commandSource) error {
			write := record.Op{Kind: record.OpWrite, Bin: s.nextField(), Value: record.String(s.nextValue())}
			_, err := c.Operate(s.ctx, s.nextNativeKey(), []record.Op{write})
			return err
		},
		func(c *aerospikeClient, s *commandSource) error {
			return c.PutBins(nil, c.nextKey(s), as.NewBin(s.nextField(), s.nextValue()))
		},
	}
	getBatch = &recordOperation{
		func(c *client.Client, s *commandSource) error {
			return firstBatchError(c.BatchGet(s.ctx, repeatCall(batchKeys, s.nextNativeKey)))
		},
		func(c *aerospikeClient, s *commandSource) error {
			return c.runBatch(func() as.BatchRecordIfc { return as.NewBatchRead(nil, c.nextKey(s), nil) })
		},
	}
	putBatch = &recordOperation{
		func(c *client.Client, s *commandSource) error {
			next := func() client.KeyBins { return client.KeyBins{Key: s.nextNativeKey(), Bins: s.nextBins()} }
			return firstBatchError(c.BatchPut(s.ctx, repeatCall(batchKeys, next)))
		},
		func(c *aerospikeClient, s *commandSource) error {
			return c.runBatch(func() as.BatchRecordIfc {
				return as.NewBatchWrite(nil, c.nextKey(s), as.PutOp(as.NewBin(fieldName(0), s.nextValue())))
			})
		},
	}
	// scanRecords counts as one operation for each record.
	scanRecords = &recordOperation{
		func(c *client.Client, s *commandSource) error {
			records := 0
			err := c.Scan(s.ctx, s.name, func(client.Record) error {
				records++
				return nil
			})
			return expectSuccess(records == s.keys, err)
		},
		(*aerospikeClient).scan,
	}
)

func repeatCall[T any](n int, next func() T) (list []T) {
	for range n {
		list = append(list, next())
	}
	return list
}

func firstBatchError(results []client.Result, err error) error {
	for i := range results {
		err = cmp.Or(err, results[i].Err)
	}
	return err
}

func (c *aerospikeClient) runBatch(next func() as.BatchRecordIfc) error {
	batch := repeatCall(batchKeys, next)
	var err error = c.BatchOperate(nil, batch)
	for _, r := range batch {
		err = expectSuccess(r.BatchRec().ResultCode == 0, err)
	}
	return err
}

func (c *aerospikeClient) scan(s *commandSource) error {
	set, err := c.ScanAll(nil, c.namespace, s.name)
	if err != nil {
		return err
	}
	defer set.Close()

	records := 0
	for r := range set.Results() {
		if r.Err != nil {
			return r.Err
		}
		records++
	}
	return expectSuccess(records == s.keys, nil)
}
