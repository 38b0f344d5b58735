package wire

import (
	"bytes"
	"testing"
)

func TestARejectionNamesItsQueue(t *testing.T) {
	f := func(sent Reply, want Queue) {
		t.Helper()
		var r Reply
		if err := r.Parse(sent.Append(nil)); err != nil {
			t.Fatal(err)
		}
		if got := r.Queue(); got != want {
			t.Errorf("%+v names the queue %v, want %v", sent, got, want)
		}
	}
	for q := range NumQueues {
		f(Overloaded(q), q)
	}
	f(Reply{Status: StatusBusy}, QueueNone)
	f(Reply{Status: StatusOK, Generation: 2}, QueueNone)
	f(Reply{Status: StatusBusy, Generation: 256}, NumQueues) // a queue of a later release
}

func TestStampBatchSetsOnlyTheViewAndTheTimes(t *testing.T) {
	got := (&Batch{Namespace: 3, TTL: 60}).AppendHead(nil, 5)
	StampBatch(got, 1<<40+7, 1234, 500)
	want := (&Batch{Namespace: 3, TTL: 60, View: 1<<40 + 7, SentMS: 1234, DeadlineMS: 500}).AppendHead(nil, 5)
	if !bytes.Equal(got, want) {
		t.Errorf("the stamped head is %x, want %x", got, want)
	}
}
