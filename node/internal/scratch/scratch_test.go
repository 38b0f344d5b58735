package scratch

import "testing"

func TestAnOwnerKeepsOnlyASmallBuffer(t *testing.T) {
	small := make([]byte, 1, MaxKeptBytes)
	if b := Take(Release(small)); len(b) != 0 || &b[:1][0] != &small[0] {
		t.Error("the owner did not get its own buffer back, without contents")
	}

	// The pool may drop any buffer, but not a thousand in a row.
	for range 1000 {
		if Release(make([]byte, MaxKeptBytes+1)) != nil {
			t.Fatal("the owner keeps a large buffer")
		}
		if b := Take(nil); len(b) == 0 && cap(b) > MaxKeptBytes {
			return
		}
	}
	t.Error("no large buffer was reused")
}
