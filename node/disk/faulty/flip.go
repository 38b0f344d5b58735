package faulty

import (
	"bytes"
	"fmt"
	"os"
)

// FlipBits corrupts a file: it finds each of the given strings in the file and flips one bit of it. Each string must occur
// exactly once.
func FlipBits(path string, texts ...string) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for _, s := range texts {
		if n := bytes.Count(b, []byte(s)); n != 1 {
			return fmt.Errorf("%q is in %s %d times, want once", s, path, n)
		}
		b[bytes.Index(b, []byte(s))] ^= 1
	}
	return os.WriteFile(path, b, 0o600)
}
