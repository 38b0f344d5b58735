package main

import (
	"strings"
	"testing"
)

func TestFailuresSkipsAndTheSlowestTestsArePrinted(t *testing.T) {
	const input = `go test ./a ./b ./c ./d
{"ImportPath":"d","Action":"build-output","Output":"d.go:1: syntax error\n"}
{"Action":"output","Package":"a","Test":"TestGood","Output":"a log line\n"}
{"Action":"output","Package":"b","Test":"TestGood","Output":"=== RUN TestGood\n"}
{"Action":"output","Package":"b","Test":"TestBad","Output":"=== RUN TestBad\n"}
{"Action":"output","Package":"b","Test":"TestGood","Output":"a log line\n"}
{"Action":"output","Package":"b","Test":"TestBad","Output":"got 1, want 2\n"}
{"Action":"pass","Package":"a","Test":"TestGood","Elapsed":1}
{"Action":"pass","Package":"b","Test":"TestGood","Elapsed":3}
{"Action":"fail","Package":"b","Test":"TestBad","Elapsed":2}
{"Action":"output","Package":"a","Test":"TestHelm","Output":"    a_test.go:9: helm: not installed\n"}
{"Action":"output","Package":"a","Test":"TestHelm","Output":"--- SKIP: TestHelm (0.00s)\n"}
{"Action":"skip","Package":"a","Test":"TestHelm"}
{"Action":"output","Package":"a","Output":"PASS\n"}
{"Action":"output","Package":"a","Output":"ok  \ta\t1s\n"}
{"Action":"pass","Package":"a","Elapsed":9}
{"Action":"output","Package":"b","Output":"FAIL\tb\t5s\n"}
{"Action":"fail","Package":"b","Elapsed":9}
{"Action":"output","Package":"c","Test":"TestHangs","Output":"panic: test timed out\n"}
{"Action":"fail","Package":"c","Elapsed":9}`
	const want = "go test ./a ./b ./c ./d\nd.go:1: syntax error\nSKIP TestHelm (helm: not installed)\n" +
		"ok  \ta\t1s\ngot 1, want 2\nFAIL\tb\t5s\npanic: test timed out\n" +
		"The slowest tests:\n   3.0 s  b TestGood\n   2.0 s  b TestBad\n   1.0 s  a TestGood\n   0.0 s  a TestHelm\n"
	var got strings.Builder
	summarize(&got, strings.NewReader(input))
	if got.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", &got, want)
	}
}

// make test runs some packages twice at once, with different build tags.
func TestAPassingRunDoesNotHideAFailureInTheSamePackage(t *testing.T) {
	const input = `{"Action":"output","Package":"a","Test":"TestBad","Output":"got 1, want 2\n"}
{"Action":"fail","Package":"a","Test":"TestBad"}
{"Action":"pass","Package":"a"}
{"Action":"fail","Package":"a"}`
	var got strings.Builder
	summarize(&got, strings.NewReader(input))
	if !strings.Contains(got.String(), "got 1, want 2") {
		t.Errorf("the output lacks the failure:\n%s", &got)
	}
}
