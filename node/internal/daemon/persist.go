package daemon

import (
	"errors"
	"syscall"
	"time"

	"headroom/node/disk"
)

const (
	// storeRetryInterval is the interval at which a node retries to store its metadata.
	storeRetryInterval = 250 * time.Millisecond
	// storeFailureLogInterval is the interval at which the node logs that storing still fails.
	storeFailureLogInterval = time.Minute
)

// retryUntilStored calls store, and retries for as long as it fails for lack of space or file descriptors.
// The function persists state that this node is about to promise to other nodes.
//
// The node is out of service meanwhile (isBlocking). The other nodes continue without it, and it rejoins when store
// succeeds. retryUntilStored returns false if the node stops or fails first. The caller must then make no promise.
func (d *dataDir) retryUntilStored(store func() error) bool {
	err := store()
	if err == nil {
		return true
	}

	t := time.NewTicker(storeRetryInterval)
	defer t.Stop()
	var loggedAt time.Time
	for err != nil {
		if errors.Is(err, disk.ErrAbandoned) { // the node is stopping
			return false
		}
		resource, remedy := exhaustedResource(err)
		if resource == "" {
			d.log.Error("cannot store metadata; the node is exiting", "err", err)
			d.fail(err.Error())
			return false
		}

		if time.Since(loggedAt) > storeFailureLogInterval {
			loggedAt = time.Now()
			d.log.Error("no "+resource+" for metadata: this node serves nothing meanwhile", "dir", d.cfg.DataDir, "err", err, "next", remedy)
			text := "no " + resource + " for metadata in data-dir " + d.cfg.DataDir + ": " + remedy + " (" + err.Error() + ")"
			d.storeFailure.Store(&text)
		}

		select {
		case <-d.done:
			return false
		case <-t.C:
		}
		err = store()
	}

	d.storeFailure.Store(nil)
	d.log.Info("metadata can be stored again")
	return true
}

// exhaustedResource returns the resource that err reports as exhausted, and advice for the operator. Both
// results are empty if err is not such a temporary shortage.
func exhaustedResource(err error) (resource, remedy string) {
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return "space", "free some space"
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return "file descriptor", "raise the limit on open files"
	}
	return "", ""
}
