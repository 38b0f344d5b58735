// Package planted defines the bugs for mutation testing of the simulator. Each bug breaks one
// protocol rule. A build with the tag "planted" can enable them one at a time, so that a test
// can show that the simulator detects each.
//
// Without the tag, Is always returns false and the compiler removes the buggy branches.
// Start reading at Rules.
package planted

// Bug identifies an injected bug. The zero value means no bug.
type Bug uint8

// The bugs.
const (
	CommitBeforeFence Bug = iota + 1
	IntegerMajority
	StaleCommit
	AnswersWhileFrozen
	LowerBallotAccepted
	CounterReused
	PromiseNotPersisted
	OldIncarnationIsMember
	CommitNotResent
	RestartUnnoticed
	LeaseCountsFromReceipt
	LeaseAcrossViews
	FrozenGrantsLeases
	RefusedPortBelievedAlone
	OldNewsOfSelfBelieved
	AckBeforeReplica
	OldMapNotFenced
	DuplicatesNotResolved
	StampNotLater
	AdoptedReplacesNewer
	WritesNotRunAgain
	TombstoneForgotten
	EqualVersionsOnBothSides
	AbsorbedNotFilled
	FillOutOfOrder
	FullTooSoon
	DrainSkipped
	DroppedBeforeAllDone
	EstablishedIgnored
	ConflictNotCounted
	OlderCopyServes
	MissingStartsFresh
	LackingCopyIsFull
	AbsenceForgotten
	UnsettledRead
	DoubtfulWriteDropped
	LoadedNotLookedAtAgain
	WaitingRoundGoesOn
	DroppedBeforeKept
	GoneBeforeKept
	LeaseBeforeRead
	StaleWriteApplied
	TornIsDamage
	StoppedReplicaIgnored
	TombstoneReapedEarly
	LineageIgnored
	SurvivorsNotCompared
	RivalUnnoticed
	WritesInFlightNotTold
	RepresentedNotCompared
	ExpiredForgotten
	ShorteningNotInherited
	RefusedWriteForgotten
	DuplicateNotRemembered
	FoundedTooSoon
	MergedNotMadeEqual
	ToldBeforeWritten
	ConfirmedBefore
	ConfirmsOldView
	OpenBeforeSealed
	HalfIsMajority
	VotesByID
	OldDirectoryVotes
	NewMajorityAlone
	DoubtToldAsRefused
	ExpiredByOwnClock
	TornCopyServes
	LinkTieByRegime
	LinkStampedAnew
	LinkEchoes
	LinkExpiryForgotten
	LinkShipsUnsettled
	LinkMasterNotCompared
	LinkFarViewIgnored
	LinkOverflowForgotten
	LinkChangeForgotten
	LinkLostForgotten
	LinkDeletesNotCompared
	OldVotesCount
	DamagedLeftOut
	UnreachedIsMember
	TruncationNotPassedOn
	TruncationMissesInFlight
	FillIgnoresSpace
	DeclinedBeforeAbsorbed
	NamespaceByPosition
	OwnLeaseAssumed
	SuccessorsForgotten
	IncompleteReplicaServes
	LinkLagIgnored
	EvictionLeavesTombstones
	CutoffsNotReported
	ClockNotCompared
	AbsenceNotStored
	MajorityProvesTime
	EstablishedBeforeStored
	DemotedBeforeStored
	AbsorbedBeforeStored
	RollbackUnnoticed
	OnlyCopyDropped
	ForeignNodeAdmitted
	FailedDeviceIgnored
	ReleaseForgotten
	End // one more than the highest Bug
)

// Rules says for each bug which rule it breaks.
var Rules = [End]string{
	EstablishedBeforeStored:  "a view counts for a partition only when its master has stored it",
	DemotedBeforeStored:      "a Full replica stays Full until the new master has stored the view",
	AbsorbedBeforeStored:     "a master stores merged records before their source discards them",
	LeaseBeforeRead:          "a read checks the lease after it has fetched the record",
	StaleWriteApplied:        "replicas reject writes from another view",
	TornIsDamage:             "a torn write after a crash does not count as corruption",
	LineageIgnored:           "in a conflict the later version wins, and the other is counted",
	CommitBeforeFence:        "a commit waits for the leases of excluded nodes to expire",
	IntegerMajority:          "every proposed member must accept; a majority is not enough",
	StaleCommit:              "messages from an older view are ignored",
	AnswersWhileFrozen:       "a member serves no requests between accept and commit",
	LowerBallotAccepted:      "a ballot lower than the promised one is not accepted",
	CounterReused:            "view counters increase strictly",
	PromiseNotPersisted:      "promises survive a restart",
	OldIncarnationIsMember:   "a restarted node is a new member",
	CommitNotResent:          "a member that reports an older view is sent the commit again",
	RestartUnnoticed:         "an unknown incarnation triggers a view change",
	LeaseCountsFromReceipt:   "a lease starts when the echoed heartbeat was sent",
	LeaseAcrossViews:         "a lease requires an echo from the same view",
	FrozenGrantsLeases:       "a frozen member grants no lease",
	RefusedPortBelievedAlone: "a closed port must be confirmed by a second member",
	OldNewsOfSelfBelieved:    "a member that stops receiving this node's heartbeats gets time to recover",
	AckBeforeReplica:         "a write is acknowledged only when every replica has it",
	OldMapNotFenced:          "writes routed with the map of an older view are rejected",
	DuplicatesNotResolved:    "a master queries unmerged replicas before it returns not found",
	StampNotLater:            "a write has a later timestamp than the version that it replaces",
	AdoptedReplacesNewer:     "a write passed to a new master does not replace a newer one",
	WritesNotRunAgain:        "writes in flight at a view change are replicated again before they are acknowledged",
	TombstoneForgotten:       "every replica keeps the tombstone of a delete",
	EqualVersionsOnBothSides: "the two sides of a network partition never write equal versions",
	AbsorbedNotFilled:        "merged records are sent to the in-sync replicas",
	FillOutOfOrder:           "a fill is applied in order",
	FullTooSoon:              "a replica becomes Full only when its whole fill has arrived",
	DrainSkipped:             "a partition is drained before its handover",
	DroppedBeforeAllDone:     "a replica is dropped only when redundancy is complete",
	EstablishedIgnored:       "a view counts for a partition once its master has committed it",
	ConflictNotCounted:       "every version that a merge discards is counted",
	OlderCopyServes:          "an outdated replica does not serve",
	MissingStartsFresh:       "only partitions that never had data start empty",
	AbsenceForgotten:         "a node that was absent for too long cannot resurrect records",
	UnsettledRead:            "a read does not return a write that may still be lost",
	DoubtfulWriteDropped:     "an in-doubt write is replicated until all replicas have it",
	WaitingRoundGoesOn:       "a waiting membership round restarts when another node appears",
	DroppedBeforeKept:        "a replica is dropped only when the others have persisted that they are Full",
	GoneBeforeKept:           "a complete replica is dropped only after its removal is persisted",
	DuplicateNotRemembered:   "each merged replica is evaluated with the lineage of those merged before it",
	SurvivorsNotCompared:     "replicas are compared if a failed master may have left them different",
	RivalUnnoticed:           "a process whose node ID is reported as in use serves nothing",
	WritesInFlightNotTold:    "replicas are compared when a master with writes in flight stops serving",
	RepresentedNotCompared:   "a merge includes every replica of a side whose replicas may differ",
	LackingCopyIsFull:        "a replica that lacks records is not Full",
	TombstoneReapedEarly:     "a tombstone is kept for longer than the longest absence that is still merged",
	ExpiredForgotten:         "a version that shortens a record's TTL leaves a tombstone when it expires",
	ShorteningNotInherited:   "the successors of a version that shortened the TTL also leave a tombstone",
	RefusedWriteForgotten:    "a replica that had no space for a write is compared when it has space again",
	StoppedReplicaIgnored:    "a write is rejected if one of its replicas is in stop-writes",
	FoundedTooSoon:           "a former member does not form a new cluster while the others may be alive",
	MergedNotMadeEqual:       "an incomplete strong-consistency replica is overwritten, not merged",
	ToldBeforeWritten:        "a strong-consistency record whose replicas differ is rewritten before it is returned",
	ConfirmedBefore:          "a linearizable read needs a confirmation round that started after it arrived",
	ConfirmsOldView:          "a voter does not confirm a view that it has left",
	OpenBeforeSealed:         "a view serves strong-consistency requests only after all members have sealed it",
	HalfIsMajority:           "half of the votes are a quorum only with the tie-breaker",
	VotesByID:                "a vote belongs to a data directory, not to a node",
	OldDirectoryVotes:        "an outdated copy of a data directory has no vote",
	NewMajorityAlone:         "a roster change also needs a majority of the old roster",
	DoubtToldAsRefused:       "a strong-consistency write that may have been applied is not retried",
	ExpiredByOwnClock:        "a strong-consistency record expires through a delete, not through a local clock",
	TornCopyServes:           "a replica that a crash may have torn serves a strong-consistency namespace only after revive",
	LoadedNotLookedAtAgain:   "a record read from a device is used only if it is still the current version",
	LinkTieByRegime:          "between clusters the later version wins, regardless of regimes",
	LinkStampedAnew:          "a shipped version keeps its timestamp across a view change",
	LinkEchoes:               "a shipped version that is already present is not stored again",
	LinkExpiryForgotten:      "an expired record that a linked cluster may lack leaves a tombstone",
	LinkShipsUnsettled:       "only writes that cannot be rolled back are shipped",
	LinkMasterNotCompared:    "a new master compares its partition with the remote cluster",
	LinkFarViewIgnored:       "a view change in the remote cluster triggers a comparison",
	LinkOverflowForgotten:    "changes that overflowed the XDR queue are found by comparison",
	LinkChangeForgotten:      "a record that changes while it is being shipped is shipped again",
	LinkLostForgotten:        "records in flight on a lost XDR connection are shipped again",
	LinkDeletesNotCompared:   "an XDR comparison also finds deletes",
	OldVotesCount:            "a client counts only confirmations from after its read began",
	DamagedLeftOut:           "no replica serves an older version because the newest is corrupt",
	ClockNotCompared:         "a node compares its clock with its peers' before it serves or removes records",
	AbsenceNotStored:         "the length of an absence survives restarts of all nodes",
	MajorityProvesTime:       "a time that has jumped ahead removes no records until it has lasted undisputed",
	LinkLagIgnored:           "an expired record counts as delivered only if no link lags",
	TruncationNotPassedOn:    "reports carry truncations to later views",
	TruncationMissesInFlight: "a write in flight does not carry truncated contents into the next view",
	UnreachedIsMember:        "a link without connections counts as failed even if heartbeats pass",
	FillIgnoresSpace:         "re-replication never causes stop-writes",
	DeclinedBeforeAbsorbed:   "a replica is declined only after the master has merged it",
	NamespaceByPosition:      "a frame identifies a namespace by the receiver's number for it",
	OwnLeaseAssumed:          "a commit waits for the lease duration that the lease holder is configured with",
	SuccessorsForgotten:      "a node that left does not serve before the nodes that stayed are back",
	EvictionLeavesTombstones: "eviction frees the index entry, so a full cache keeps its size",
	CutoffsNotReported:       "a returning replica learns what was evicted before it serves",
	IncompleteReplicaServes:  "a replica serves reads only when it is complete",
	RollbackUnnoticed:        "a replica is as old as its files, whenever its node left",
	OnlyCopyDropped:          "an old replica is dropped only if the serving replica descends from it",
	ForeignNodeAdmitted:      "a node of another cluster joins only if neither side can harm the other's records",
	FailedDeviceIgnored:      "a node without a working device leaves the write sets",
	ReleaseForgotten:         "a replica from before a release of tombstones is not merged",
}
