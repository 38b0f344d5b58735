// Package planted defines the bugs for mutation testing of the simulator. Each bug breaks one
// protocol rule. A build with the tag "planted" can enable them one at a time, so that a test
// can show that the simulator detects each.
//
// "make sim-planted" requires that a test or seed detects each bug. It first runs the one that
// sim/testdata/planted/found.txt lists for the bug, and searches for another if that one misses it. When you add a
// rule, add a bug that breaks it.
//
// Without the tag, Is always returns false and the compiler removes the buggy branches.
// Start reading at ViolatedRules.
package planted

// Bug identifies an injected bug. The zero value means no bug.
type Bug uint8

// The bugs.
const (
	CommitBeforeFence Bug = iota + 1
	IntegerMajority
	StaleCommit
	ServesWhileFrozen
	LowerBallotAccepted
	CounterReused
	PromiseNotPersisted
	OldIncarnationIsMember
	CommitNotResent
	RestartUnnoticed
	LeaseCountsFromReceipt
	LeaseAcrossViews
	FrozenGrantsLeases
	ClosedPortUnconfirmed
	NoOneWayLinkGrace
	AckBeforeReplica
	OldMapNotFenced
	DuplicatesNotResolved
	StampNotLater
	AdoptedReplacesNewer
	WritesNotRunAgain
	TombstoneForgotten
	EqualVersionsOnBothSides
	MergedRecordsNotSent
	DifferingRangeSkipped
	FillOutOfOrder
	FullTooSoon
	DrainSkipped
	DroppedBeforeAllDone
	EstablishedIgnored
	ConflictNotCounted
	OlderCopyServes
	LostPartitionStartsEmpty
	IncompleteReplicaIsFull
	AbsenceForgotten
	ReadsUnreplicatedWrite
	InDoubtWriteDropped
	LoadedRecordNotRechecked
	RoundIgnoresNewNode
	DropBeforeFullPersisted
	DropBeforeDropPersisted
	LeaseBeforeRead
	StaleWriteApplied
	TornWriteIsCorruption
	ReplicaStopWritesIgnored
	TombstoneReapedEarly
	LineageIgnored
	SurvivorsNotCompared
	DuplicateIDUnnoticed
	InFlightWritesUnreported
	EqualReplicasNotMerged
	ExpiredForgotten
	TTLShorteningNotInherited
	RefusedWriteForgotten
	DuplicateNotRemembered
	FoundedTooSoon
	StrongReplicaMerged
	ReadBeforeRewrite
	StaleConfirmationUsed
	ConfirmsOldView
	OpenBeforeSealed
	HalfIsMajority
	VotesByID
	OldDirectoryVotes
	NewMajorityAlone
	InDoubtReportedAsRejected
	ExpiredByOwnClock
	TornCopyServes
	LinkTieByRegime
	LinkRestampsVersion
	LinkEchoes
	LinkExpiryForgotten
	LinkShipsUnreplicated
	LinkMasterNotCompared
	LinkRemoteViewIgnored
	LinkOverflowForgotten
	LinkChangeForgotten
	LinkLostFramesNotResent
	LinkDeletesNotCompared
	OldVotesCount
	RedisForwardRepeated
	RedisExpiryNotStored
	CorruptVersionSkipped
	UnreachedIsMember
	TruncationNotPassedOn
	TruncationMissesInFlight
	FillIgnoresSpace
	DeclinedBeforeMerged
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
	MergeAckedBeforeStored
	RollbackUnnoticed
	OnlyCopyDropped
	ForeignNodeAdmitted
	FailedDeviceIgnored
	PurgeForgotten
	PurgedRecordMerged
	PurgedDeleteIgnored
	UnseenWriteDeleted
	PurgeNotAwaited
	OfflineReplicaDropped
	SupersededBeforeStored
	StalledReplicaIgnored
	ServesBeforeClusterFound
	LastCopySafeToStop
	UnflushedAgeIgnored
	ResumedDeviceStaysEmpty
	MoveMissesWrites
	DoubtfulRenewalKept
	RenewalOutlivesView
	AbsentSettingsIgnored
	RemovalForgotten
	RemovedBeforeDrained
	MinorityRemovesMembers
	ForcedRemovalStands
	AbsentDrainNeverEnds
	RemovedWhileUnavailable
	SlowMemberKept
	LastReplicaExcluded
	ProbationNotGrowing
	ExtraLeaseNotReported
	RepeatedInTransit
	FailedGroupAcknowledged
	ChangeAppliedToOtherBase
	ZoneReadUnconfirmed
	BugLimit // one more than the highest Bug
)

// ViolatedRules says for each bug which rule it breaks.
var ViolatedRules = [BugLimit]string{
	EstablishedBeforeStored:   "a view counts for a partition only when its master has stored it",
	DemotedBeforeStored:       "a Full replica stays Full until the new master has stored the view",
	MergeAckedBeforeStored:    "a master stores merged records before their source discards them",
	LeaseBeforeRead:           "a read checks the lease after it has fetched the record",
	StaleWriteApplied:         "replicas reject writes from another view",
	TornWriteIsCorruption:     "a torn write after a crash does not count as corruption",
	LineageIgnored:            "in a conflict the later version wins, and the other is counted",
	CommitBeforeFence:         "a commit waits for the leases of excluded nodes to expire",
	IntegerMajority:           "every proposed member must accept; a majority is not enough",
	StaleCommit:               "messages from an older view are ignored",
	ServesWhileFrozen:         "a member serves no requests between accept and commit",
	LowerBallotAccepted:       "a ballot lower than the promised one is not accepted",
	CounterReused:             "view counters increase strictly",
	PromiseNotPersisted:       "promises survive a restart",
	OldIncarnationIsMember:    "a restarted node is a new member",
	CommitNotResent:           "a member that reports an older view is sent the commit again",
	RestartUnnoticed:          "an unknown incarnation triggers a view change",
	LeaseCountsFromReceipt:    "a lease starts when the echoed heartbeat was sent",
	LeaseAcrossViews:          "a lease requires an echo from the same view",
	FrozenGrantsLeases:        "a frozen member grants no lease",
	ClosedPortUnconfirmed:     "a closed port must be confirmed by a second member",
	NoOneWayLinkGrace:         "a member that stops receiving this node's heartbeats gets time to recover",
	AckBeforeReplica:          "a write is acknowledged only when every replica has it",
	OldMapNotFenced:           "writes routed with the map of an older view are rejected",
	DuplicatesNotResolved:     "a master queries unmerged replicas before it returns not found",
	StampNotLater:             "a write has a later timestamp than the version that it replaces",
	AdoptedReplacesNewer:      "a write passed to a new master does not replace a newer one",
	WritesNotRunAgain:         "writes in flight at a view change are replicated again before they are acknowledged",
	TombstoneForgotten:        "every replica keeps the tombstone of a delete",
	EqualVersionsOnBothSides:  "the two sides of a network partition never write equal versions",
	MergedRecordsNotSent:      "merged records are sent to the in-sync replicas",
	DifferingRangeSkipped:     "a range that differs is divided until its versions are listed",
	FillOutOfOrder:            "a fill is applied in order",
	FullTooSoon:               "a replica becomes Full only when its whole fill has arrived",
	DrainSkipped:              "a partition is drained before its handover",
	DroppedBeforeAllDone:      "a replica is dropped only when redundancy is complete",
	EstablishedIgnored:        "a view counts for a partition once its master has committed it",
	ConflictNotCounted:        "every version that a merge discards is counted",
	OlderCopyServes:           "an outdated replica does not serve",
	LostPartitionStartsEmpty:  "only partitions that never had data start empty",
	AbsenceForgotten:          "a node that was absent for too long cannot resurrect records",
	ReadsUnreplicatedWrite:    "a read does not return a write that may still be lost",
	InDoubtWriteDropped:       "an in-doubt write is replicated until all replicas have it",
	RoundIgnoresNewNode:       "a waiting membership round restarts when another node appears",
	DropBeforeFullPersisted:   "a replica is dropped only when the others have persisted that they are Full",
	DropBeforeDropPersisted:   "a complete replica is dropped only after its removal is persisted",
	DuplicateNotRemembered:    "each merged replica is evaluated with the lineage of those merged before it",
	SurvivorsNotCompared:      "replicas are compared if a failed master may have left them different",
	DuplicateIDUnnoticed:      "a process whose node ID is reported as in use serves nothing",
	InFlightWritesUnreported:  "replicas are compared when a master with writes in flight stops serving",
	EqualReplicasNotMerged:    "a merge includes every replica of a side whose replicas may differ",
	IncompleteReplicaIsFull:   "a replica that lacks records is not Full",
	TombstoneReapedEarly:      "a tombstone is kept for longer than the longest absence that is still merged",
	ExpiredForgotten:          "a version that shortens a record's TTL leaves a tombstone when it expires",
	TTLShorteningNotInherited: "the successors of a version that shortened the TTL also leave a tombstone",
	RefusedWriteForgotten:     "a replica that had no space for a write is compared when it has space again",
	ReplicaStopWritesIgnored:  "a write is rejected if one of its replicas is in stop-writes",
	FoundedTooSoon:            "a former member does not form a new cluster while the others may be alive",
	StrongReplicaMerged:       "an incomplete strong-consistency replica is overwritten, not merged",
	ReadBeforeRewrite:         "a strong-consistency record whose replicas differ is rewritten before it is returned",
	StaleConfirmationUsed:     "a linearizable read needs a confirmation round that started after it arrived",
	ConfirmsOldView:           "a voter does not confirm a view that it has left",
	OpenBeforeSealed:          "a view serves strong-consistency requests only after all members have sealed it",
	HalfIsMajority:            "half of the votes are a quorum only with the tie-breaker",
	VotesByID:                 "a vote belongs to a data directory, not to a node",
	OldDirectoryVotes:         "an outdated copy of a data directory has no vote",
	NewMajorityAlone:          "a roster change also needs a majority of the old roster",
	InDoubtReportedAsRejected: "a strong-consistency write that may have been applied is not retried",
	ExpiredByOwnClock:         "a strong-consistency record expires through a delete, not through a local clock",
	TornCopyServes:            "a replica that a crash may have torn serves a strong-consistency namespace only after revive",
	LoadedRecordNotRechecked:  "a record read from a device is used only if it is still the current version",
	LinkTieByRegime:           "between clusters the later version wins, regardless of regimes",
	LinkRestampsVersion:       "a shipped version keeps its timestamp across a view change",
	LinkEchoes:                "a shipped version that is already present is not stored again",
	LinkExpiryForgotten:       "an expired record that a linked cluster may lack leaves a tombstone",
	LinkShipsUnreplicated:     "only writes that cannot be rolled back are shipped",
	LinkMasterNotCompared:     "a new master compares its partition with the remote cluster",
	LinkRemoteViewIgnored:     "a view change in the remote cluster triggers a comparison",
	LinkOverflowForgotten:     "changes that overflowed the XDR queue are found by comparison",
	LinkChangeForgotten:       "a record that changes while it is being shipped is shipped again",
	LinkLostFramesNotResent:   "records in flight on a lost XDR connection are shipped again",
	LinkDeletesNotCompared:    "an XDR comparison also finds deletes",
	RedisForwardRepeated:      "a forwarded Redis write whose reply is lost is not repeated",
	RedisExpiryNotStored:      "with strong consistency, a Redis key that was seen to expire stays expired",
	OldVotesCount:             "a client counts only confirmations from after its read began",
	CorruptVersionSkipped:     "no replica serves an older version because the newest is corrupt",
	ClockNotCompared:          "a node compares its clock with its peers' before it serves or removes records",
	AbsenceNotStored:          "the length of an absence survives restarts of all nodes",
	MajorityProvesTime:        "a time that has jumped ahead removes no records until it has lasted undisputed",
	LinkLagIgnored:            "an expired record counts as delivered only if no link lags",
	TruncationNotPassedOn:     "reports carry truncations to later views",
	TruncationMissesInFlight:  "a write in flight does not carry truncated contents into the next view",
	UnreachedIsMember:         "a link without connections counts as failed even if heartbeats pass",
	FillIgnoresSpace:          "re-replication never causes stop-writes",
	DeclinedBeforeMerged:      "a replica is declined only after the master has merged it",
	NamespaceByPosition:       "a frame identifies a namespace by the receiver's number for it",
	OwnLeaseAssumed:           "a commit waits for the lease duration that the lease holder is configured with",
	SuccessorsForgotten:       "a node that left does not serve before the nodes that stayed are back",
	EvictionLeavesTombstones:  "eviction frees the index entry, so a full cache keeps its size",
	CutoffsNotReported:        "a returning replica learns what was evicted before it serves",
	IncompleteReplicaServes:   "a replica serves reads only when it is complete",
	RollbackUnnoticed:         "a replica is as old as its files, whenever its node left",
	OnlyCopyDropped:           "an old replica is dropped only if the serving replica descends from it",
	ForeignNodeAdmitted:       "a node of another cluster joins only if neither side can harm the other's records",
	FailedDeviceIgnored:       "a node without a working device leaves the write sets",
	PurgeForgotten:            "a replica from before a purge of tombstones is not merged",
	PurgedRecordMerged:        "a record that the serving side has deleted is not merged after a purge",
	PurgedDeleteIgnored:       "the purged deletes of a merged side reach the serving side",
	UnseenWriteDeleted:        "a missing record counts as deleted only if the purging side has had it",
	PurgeNotAwaited:           "a purge waits for a node whose writes the members have only in part",
	OfflineReplicaDropped:     "a failed or missing device keeps its records",
	SupersededBeforeStored:    "an offline replica is dropped only when another node has stored a complete one",
	LastCopySafeToStop:        "a node that may hold the last copy of a record is not safe to stop",
	ServesBeforeClusterFound:  "a node without records serves nothing until it has found its cluster",
	StalledReplicaIgnored:     "no replica serves while a newer one is stalled",
	UnflushedAgeIgnored:       "a write is acknowledged only if a replica flushes in time",
	ResumedDeviceStaysEmpty:   "a device gets its share of the partitions back after a stall",
	MoveMissesWrites:          "a partition that moves to another device keeps the writes that it gets meanwhile",
	DoubtfulRenewalKept:       "a merge drops a renewal that may override a write",
	RenewalOutlivesView:       "a renewal in flight gets no version of the next view",
	AbsentSettingsIgnored:     "nothing irreversible follows from a short absence or a minority's setting",
	RemovalForgotten:          "a removal survives restarts",
	RemovedBeforeDrained:      "a running node is removed only when it holds no replica",
	MinorityRemovesMembers:    "only a majority changes the members",
	ForcedRemovalStands:       "a majority that went on overrules a forced removal",
	AbsentDrainNeverEnds:      "the cluster finishes the drain of an absent node",
	RemovedWhileUnavailable:   "an absent node is not removed while it may hold the only replica",
	SlowMemberKept:            "a member that cannot do its part in time is excluded",
	LastReplicaExcluded:       "slowness never takes the last replica of a partition out of service",
	ProbationNotGrowing:       "the time before an excluded node returns grows with each relapse",
	ExtraLeaseNotReported:     "a commit waits for the longer lease of a slow member",
	RepeatedInTransit:         "a write is sent again only after a lost connection or a rejection",
	FailedGroupAcknowledged:   "the writes of a group succeed only if the group does",
	ChangeAppliedToOtherBase:  "a change is applied only to the bytes from which it was computed",
	ZoneReadUnconfirmed:       "a replica returns its value only if the master confirms the version",
}
