package faulty

import (
	"bytes"
	"errors"
	"io"
	"syscall"
	"testing"

	"headroom/node/disk"
)

func TestReplaceLeavesOldOrNewAtEveryFault(t *testing.T) {
	fill := func(text string) func(io.Writer) error {
		return func(w io.Writer) error { _, err := io.WriteString(w, text); return err }
	}
	for n := uint64(1); ; n++ {
		for _, fault := range []Fault{Error, Torn} {
			for _, kept := range []func() bool{nil, func() bool { return true }} {
				files := NewDir()
				if err := disk.ReplaceFile(files, "f", fill("old")); err != nil {
					t.Fatal(err)
				}
				s := New(func(op Op) Fault {
					if op.Seq == n {
						return fault
					}
					return None
				})
				err := disk.ReplaceFile(s.WrapDir(files), "f", fill("new text"))
				if err == nil {
					if s.OpCount() >= n {
						t.Errorf("fault %d in operation %d went unreported", fault, n)
					}
					return
				}
				if !errors.Is(err, ErrInjected) || !errors.Is(err, syscall.EIO) {
					t.Errorf("operation %d: %v", n, err)
				}
				for _, d := range []*Dir{files, files.CloneAfterCrash(kept)} {
					got, err := disk.ReadFile(d, "f", 100)
					if err != nil || !bytes.Equal(got, []byte("old")) && !bytes.Equal(got, []byte("new text")) {
						t.Errorf("fault %d in operation %d left %q, %v", fault, n, got, err)
					}
				}
			}
		}
	}
}

func TestFaultsDoWhatTheySay(t *testing.T) {
	next := None
	m := disk.NewMemory("m", 1<<20, 512)
	d := New(func(Op) Fault { return next }).WrapDevice(m)
	two, got := bytes.Repeat([]byte{9}, 1024), make([]byte, 1024)
	next = Torn
	if err := d.WriteAt(two, 0); !errors.Is(err, ErrInjected) {
		t.Errorf("torn write: %v", err)
	}
	if err := m.ReadAt(got, 0); err != nil || got[0] != 9 || got[512] != 0 {
		t.Errorf("%v; a torn write must leave its first half alone", err)
	}
	next = Error
	if err := d.ReadAt(got, 0); !errors.Is(err, ErrInjected) {
		t.Errorf("read: %v", err)
	}
}
