package daemon

import (
	"headroom/node/internal/member/progress"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/status"
)

// Values of Status.Waiting.
const (
	WaitingNoRoom    = status.ShortfallNoRoom
	WaitingFillDelay = status.ShortfallFillDelay
)

func waitingReason(sum *progress.Report) string {
	switch {
	case sum.Migrating || sum.Partitions == 0:
		return ""
	case sum.FillsDeclined:
		return WaitingNoRoom
	}
	return WaitingFillDelay
}

func (ns *namespace) statusMigrations(p *migrate.Progress) status.Migrations {
	s := status.Migrations{PartitionsLeft: p.PartitionsLeft + p.UnderReplicated, BytesLeft: p.BytesLeft, BytesMoved: p.BytesMoved,
		Delayed: p.Delayed, NoRoom: p.NoSpace, UnderReplicated: p.UnderReplicated, Declined: p.Declined}
	if p.Stall.Partitions > 0 {
		s.Stalled, s.StallCause = p.Stall.Partitions, p.Stall.String()
	}
	if p.Delayed > 0 {
		s.DelayLeftS = ns.core.FillDelayLeft().Seconds()
	}
	if p.ETA >= 0 && p.UnderReplicated == 0 {
		eta := p.ETA.Seconds()
		s.ETAS = &eta
	}
	return s
}
