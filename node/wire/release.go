package wire

import (
	"errors"
	"fmt"
)

// Release is the release whose protocol a peer, a client or an XDR link speaks: 11 stands for 0.11. A node states it in its
// member report, and a client or link in the frame ID of its Hello.
type Release uint64

const (
	// CurrentRelease is the release that this program states.
	CurrentRelease Release = 11
	// FollowingRelease is the first release in which the voters of a roster follow the members.
	FollowingRelease Release = 11
	// ShortFormsRelease is the first release that reads KindChange, KindCompressed, KindRead and KeyQuery.Partitions.
	ShortFormsRelease Release = 11
	// LargeRecordsRelease is the first release with records above record.MaxSizeOfRelease10.
	LargeRecordsRelease Release = 11
	// OldestRelease is the oldest release with which this program communicates.
	OldestRelease Release = 10
	// UnsupportedRelease stands for a program that lacks a part of the protocol of OldestRelease. The codec that misses the
	// part reports this value.
	UnsupportedRelease Release = 0
)

// ErrTooOld is the error of Release.Check. It must fit in the reason for closing a connection, which has 200 bytes.
var ErrTooOld = errors.New("release 0.9 or earlier is too old: upgrade a cluster through 0.10, or with a stop and start of " +
	"all its nodes; rebuild a client with the SDK of 0.10 or later")

// StatedRelease decodes the number that a program has sent. Release 0.10 states none, so a lower number means that release.
func StatedRelease(number uint64) Release { return Release(max(number, 10)) }

// ParseRelease returns the release of a version such as "0.10.0+g1a2b3c4", or UnsupportedRelease if it has no number.
func ParseRelease(version string) Release {
	var major, minor Release
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil {
		return UnsupportedRelease
	}
	return 100*major + minor
}

// IsOfRelease10 reports whether conn is a connection to a client or node that cannot read large records.
func IsOfRelease10(conn any) bool {
	c, ok := conn.(interface{ IsOfRelease10() bool })
	return ok && c.IsOfRelease10()
}

// Check returns ErrTooOld unless this program communicates with r. A later release passes, because it makes that decision itself.
func (r Release) Check() error {
	if r < OldestRelease {
		return ErrTooOld
	}
	return nil
}
