package resp

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var requests = map[string]any{
	"*2\r\n$3\r\nGET\r\n$0\r\n\r\nrest":    `["GET" ""]`,
	"*-1\r\n":                              `[]`,
	"\r\n":                                 `[]`,
	` set "a b\x41\n" 'c\'\n' ""` + "\r\n": `["set" "a bA\n" "c'\\n" ""]`,
	"*1\r\n$33000000\r\n":                  ErrIncomplete,
	"*1\r\n$34000000\r\n":                  errTooLarge,
	"*1\r\n$9223372036854775807\r\n":       errTooLarge,
	"*262145\r\n":                          errTooLarge,
	"*1\r\n$-1\r\n":                        errBulkLength,
	"*1\r\n$1\r\nab\r\n":                   errBulkLength,
	"*1\r\n*1\r\n":                         errNoBulk,
	"*" + strings.Repeat("1", 30):          errArrayLength,
	"get \"a\n":                            errQuotes,
	strings.Repeat("x", maxInlineBytes+1):  errLongInline,
}

func TestRequestsAreParsedOrRejected(t *testing.T) {
	for in, want := range requests {
		args, _, err := Parse(nil, []byte(in))
		var got any = err
		if err == nil {
			got = fmt.Sprintf("%q", args)
		}
		if got != want {
			t.Errorf("Parse(%.40q) = %v, want %v", in, got, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for in := range requests {
		f.Add([]byte(in[:min(len(in), 100)]))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		want, _ := strconv.ParseInt(string(in), 10, 64)
		if n, ok := ParseInt(in); ok != (fmt.Sprint(want) == string(in)) || (ok && n != want) {
			t.Fatalf("ParseInt = %d, %v", n, ok)
		}

		args, rest, err := Parse(nil, in)
		if err != nil {
			return
		}
		for n := range min(len(in)-len(rest), 200) {
			if _, _, err := Parse(nil, in[:n]); err != ErrIncomplete {
				t.Fatalf("the first %d bytes give %v", n, err)
			}
		}

		var w Writer
		w.Array(len(args))
		for _, a := range args {
			w.Bulk(a)
		}
		if again, rest, err := Parse(nil, w.Buf); err != nil || len(rest) > 0 || !slices.EqualFunc(args, again, bytes.Equal) {
			t.Fatalf("%q became %q, %v", args, again, err)
		}
	})
}

func TestArrivingFindsTheIncompleteArgument(t *testing.T) {
	f := func(in string, wantStart, wantEnd int) {
		t.Helper()
		if start, end := Arriving([]byte(in)); start != wantStart || end != wantEnd {
			t.Errorf("Arriving(%q) = %d, %d, want %d, %d", in, start, end, wantStart, wantEnd)
		}
	}
	f("*2\r\n$3\r\nGET\r\n$100\r\nab", 13, 19+100+2)
	f("*3\r\n$3\r\nGET\r\n$100\r\n", 13, 19+100+2)
	f("*2\r\n$3\r\nGET\r\n$10", 16, 16)
	f("*2\r\n$3\r\nGET\r\n", 13, 13)
	f("*2\r\n$9223372036854775807\r\n", 26, 26)
	f("*2\r\n$-5\r\n", 9, 9)
	f("GET a", 5, 5)
}
