package message

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"errors"
	"strings"
	"testing"
)

// build makes a record message of fields and ops, which are encoded already.
func build(h Head, parts ...[]byte) []byte { return append(h.Append(nil), bytes.Join(parts, nil)...) }

func op(kind, particle byte, name, value string) []byte {
	b := append(AppendOp(nil, particle, name, len(value)), value...)
	b[4] = kind
	return b
}

var digest = []byte("01234567890123456789")

func sample() []byte {
	return build(Head{Info2: Write, Generation: 7, TTL: 60, Timeout: 1000, Fields: 3, Ops: 2}, AppendField(nil, FieldNamespace, "test"),
		AppendField(nil, FieldSet, "users"), AppendField(nil, FieldDigest, digest), op(OpWrite, String, "name", "ada"), op(OpAdd, Integer, "n", "\x00\x00\x00\x00\x00\x00\x00\x01"))
}

func TestAllPartsOfARequestAreParsed(t *testing.T) {
	var r Request
	if err := r.Parse(sample()); err != nil {
		t.Fatal(err)
	}
	if string(r.Namespace) != "test" || string(r.Set) != "users" || !bytes.Equal(r.Digest, digest) ||
		r.Generation != 7 || r.TTL != 60 || r.Timeout != 1000 || r.Info2 != Write {
		t.Errorf("request = %+v", r)
	}
	var got []string
	r.EachOp(func(op *Op) bool {
		got = append(got, string(op.Name)+"="+string(op.Value))
		return true
	})
	if want := "name=ada,n=\x00\x00\x00\x00\x00\x00\x00\x01"; strings.Join(got, ",") != want {
		t.Errorf("ops = %q, want %q", got, want)
	}
}

func TestEveryTruncatedRequestIsRejected(t *testing.T) {
	b := sample()
	var r Request
	for n := range b {
		if err := r.Parse(b[:n]); !errors.Is(err, ErrFormat) {
			t.Errorf("%d of %d bytes: %v, want ErrFormat", n, len(b), err)
		}
	}
	if err := r.Parse(append(b, 0)); !errors.Is(err, ErrFormat) {
		t.Errorf("a byte too many: %v, want ErrFormat", err)
	}
}

func TestFramesAreBounded(t *testing.T) {
	f := func(b string, want error) {
		t.Helper()
		if _, err := ParseFrameHeader([]byte(b)); !errors.Is(err, want) {
			t.Errorf("frame %q: %v, want %v", b, err, want)
		}
	}
	f("\x02\x03\x00\x00\x00\x00\x00\x16", nil)
	f("\x02\x03\x00\x00\x02\x00\x00\x00", nil) // 32 MiB
	f("\x02\x03\x00\x00\x02\x00\x00\x01", ErrFormat)
	f("\x02\x03\xff\xff\xff\xff\xff\xff", ErrFormat)
	f("\x01\x03\x00\x00\x00\x00\x00\x16", ErrFormat)
	f("\x02\x05\x00\x00\x00\x00\x00\x16", ErrFormat)
	f("GET / HT", ErrFormat)
	b := append(BeginFrame(nil), "abc"...)
	EndFrame(b, 0, TypeInfo)
	if got, err := ParseFrameHeader(b); err != nil || got != (FrameHeader{TypeInfo, 3}) {
		t.Errorf("frame = %v, %v", got, err)
	}
}

// batch makes a batch of three items: a get, one like it, and a write.
func batch() []byte {
	b := binary.BigEndian.AppendUint32(nil, 3)
	b = append(b, 4) // all answers, even after an error
	item := func(index uint32, rest ...byte) {
		b = append(append(binary.BigEndian.AppendUint32(b, index), digest...), rest...)
	}
	item(4, itemInfo|itemTTL, Read|AllBins, 0, 0, 0, 0, 0, 9, 0, 1, 0, 0)
	b = AppendField(b, FieldNamespace, "test")
	item(5, itemRepeat)
	item(2, itemInfo|itemInfo4|itemGeneration|itemTTL, 0, Write, 0, 0, 0, 3, 0, 0, 0, 8, 0, 1, 0, 1)
	b = AppendField(b, FieldNamespace, "other")
	b = append(b, op(OpWrite, String, "a", "x")...)
	return build(Head{Info1: FlagBatch, Fields: 1}, AppendField(nil, FieldBatch, b))
}

func TestABatchIsReadItemByItem(t *testing.T) {
	var r, it Request
	if err := r.Parse(batch()); err != nil {
		t.Fatal(err)
	}
	b, err := ParseBatch(&r)
	if err != nil || b.Count != 3 {
		t.Fatalf("batch = %+v, %v", b, err)
	}
	for _, want := range []struct {
		namespace string
		Head
	}{
		{"test", Head{Info1: Read | AllBins, TTL: 9, Timeout: 4, Fields: 1}},
		{"test", Head{Info1: Read | AllBins, TTL: 9, Timeout: 5, Fields: 1}},
		{"other", Head{Info2: Write, Generation: 3, TTL: 8, Timeout: 2, Fields: 1, Ops: 1}},
	} {
		if err := b.Next(&it); err != nil || it.Head != want.Head || string(it.Namespace) != want.namespace ||
			!bytes.Equal(it.Digest, digest) {
			t.Errorf("item %+v of %q, %v, want %+v", it.Head, it.Namespace, err, want)
		}
	}
	if err := b.CheckEnd(); err != nil {
		t.Error(err)
	}
}

// The client for Go says that a batch behind a filter is longer than it is.
func TestABatchWithAnOverstatedSizeEndsWithItsMessage(t *testing.T) {
	var r Request
	if err := r.Parse(batch()); err != nil {
		t.Fatal(err)
	}
	items := bytes.Clone(r.Batch)
	field := AppendField(nil, FieldBatch, items)
	binary.BigEndian.PutUint32(field, uint32(len(items)+1+30))
	if err := r.Parse(build(Head{Info1: FlagBatch, Fields: 2}, AppendField(nil, FieldFilter, "expression"),
		field)); err != nil || !bytes.Equal(r.Batch, items) || r.Filter == nil {
		t.Errorf("%v, %d bytes of a batch, want %d", err, len(r.Batch), len(items))
	}
}

func TestACompressedMessageIsBoundedByItsDeclaredSize(t *testing.T) {
	squeeze := func(size int, b []byte) []byte {
		var out bytes.Buffer
		z := zlib.NewWriter(&out)
		z.Write(b)
		z.Close()
		return append(binary.BigEndian.AppendUint64(nil, uint64(size)), out.Bytes()...)
	}
	plain := append(BeginFrame(nil), sample()...)
	EndFrame(plain, 0, TypeRecord)
	if got, err := Inflate(squeeze(len(plain), plain)); err != nil || !bytes.Equal(got, sample()) {
		t.Errorf("Inflate = %d bytes, %v", len(got), err)
	}
	for _, bad := range [][]byte{nil, squeeze(len(plain)-1, plain), squeeze(len(plain)+1, plain),
		squeeze(100, make([]byte, 1<<20)), squeeze(MaxFrame*2, plain)} {
		if _, err := Inflate(bad); !errors.Is(err, ErrFormat) {
			t.Errorf("Inflate of %d bytes: %v, want ErrFormat", len(bad), err)
		}
	}
}

func TestALoginIsRead(t *testing.T) {
	b := append([]byte{0, 0, CommandLogin, 2}, make([]byte, loginHeaderSize-4)...)
	b = AppendField(AppendField(b, loginUser, "ada"), loginCredential, "hash")
	m, err := ParseLogin(b)
	if err != nil || m.Command != CommandLogin || m.User != "ada" || m.Credential != "hash" {
		t.Errorf("login = %+v, %v", m, err)
	}
	for n := range b {
		if _, err := ParseLogin(b[:n]); !errors.Is(err, ErrFormat) {
			t.Errorf("%d of %d bytes: %v, want ErrFormat", n, len(b), err)
		}
	}
}

// What Parse accepts must be safe to walk, and no input may cost more memory than it has.
func FuzzRequest(f *testing.F) {
	f.Add(sample())
	f.Add(batch())
	f.Fuzz(func(t *testing.T, b []byte) {
		var r, it Request
		if r.Parse(b) != nil {
			return
		}
		n := 0
		r.EachOp(func(op *Op) bool {
			n++
			return len(op.Name) <= 255
		})
		if n != int(r.Ops) {
			t.Errorf("%d ops, the head says %d", n, r.Ops)
		}
		items, err := ParseBatch(&r)
		if err != nil {
			return
		}
		for range items.Count {
			if items.Next(&it) != nil {
				return
			}
			it.EachOp(func(*Op) bool { return true })
			if len(it.Digest) != 20 {
				t.Errorf("an item's digest has %d bytes", len(it.Digest))
			}
		}
	})
}

func FuzzLogin(f *testing.F) {
	f.Add(make([]byte, loginHeaderSize))
	f.Fuzz(func(t *testing.T, b []byte) { _, _ = ParseLogin(b) })
}

func FuzzInflate(f *testing.F) {
	f.Add([]byte{0, 0, 0, 0, 0, 0, 0, 30, 0x78, 0x9c})
	f.Fuzz(func(t *testing.T, b []byte) {
		if out, err := Inflate(b); err == nil && len(out) > MaxFrame {
			t.Errorf("%d bytes", len(out))
		}
	})
}
