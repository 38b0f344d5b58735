package daemon

import (
	"context"
	"errors"
	"fmt"
	"headroom/node/status"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/adminconn"
	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/transport"
	"headroom/node/transport/certs"
)

// Every node holds a replica of the cluster's revocation list. Two nodes exchange and merge their
// lists when they meet, and whenever one list changes.
const (
	// adminMergeRevocations takes the sender's list and returns mergedRevocations. Only nodes may
	// send it.
	adminMergeRevocations = "merge-revocations"
	// revocationSyncInterval is the interval at which the file of revocations is reread, and at which failed
	// exchanges are repeated.
	revocationSyncInterval = 5 * time.Second
	// exchangeTimeout limits one exchange, and maxConcurrentExchanges the number that run at once.
	exchangeTimeout        = 5 * time.Second
	maxConcurrentExchanges = 16
	// maxAdmissionWait limits how long a joining node delays its clients until it has the members' lists.
	// It is shorter than the deadline of an operation.
	maxAdmissionWait = time.Second
)

// mergedRevocations is the response to adminMergeRevocations.
type mergedRevocations struct {
	Outcome
	// List is the receiver's list after the merge. It is nil if the receiver has rejected the command.
	List *string `json:"list"`
}

// revocationSync is the state of the exchange of revocation lists.
//
// Invariant: a node that has joined other nodes handles no frame of a client until it has tried
// to get the list of each member, or maxAdmissionWait has passed.
//
// Invariant: a node withdraws from service once it has seen a list that revokes its own certificate. It stays withdrawn
// until its own list does not revoke the certificate, and every node whose heartbeats it receives has accepted it.
// Otherwise it would form a cluster of its own.
type revocationSync struct {
	*environment
	creds *certs.Credentials
	net   *nodeNetwork

	// wake has capacity 1, and requests a round of exchanges.
	wake chan struct{}
	// admitsClients is set, and admitted is closed, when clients no longer have to wait.
	admitsClients atomic.Bool
	admitted      chan struct{}
	// failure is why the list could not be updated at the last attempt, or nil.
	failure atomic.Pointer[string]
	// peers holds the result of the last exchange with each node. Only the goroutine of
	// syncRevocations uses it.
	peers map[cluster.NodeID]exchangeResult
}

// exchangeResult describes the last exchange with one process of another node.
type exchangeResult struct {
	incarnation cluster.Incarnation // identifies the peer's process
	ok          bool                // whether the exchange succeeded
	mergedList  string              // a list that the process is known to have merged, if ok
}

func newRevocationSync(env *environment, creds *certs.Credentials, net *nodeNetwork) *revocationSync {
	return &revocationSync{
		environment: env,
		creds:       creds,
		net:         net,
		wake:        make(chan struct{}, 1),
		admitted:    make(chan struct{}),
		peers:       map[cluster.NodeID]exchangeResult{},
	}
}

func (s *revocationSync) admitClients() {
	if !s.admitsClients.Swap(true) {
		close(s.admitted)
	}
}

// awaitRevocations delays a client's frame until the first exchanges have ended; see revocationSync. It
// reports whether the connection is still open.
func (s *revocationSync) awaitRevocations(c *transport.Conn) bool {
	if v := s.core.View(); v == nil || len(v.Members) == 1 || c.Peer().Role != certs.RoleClient {
		return true
	}
	signal(s.wake)
	select {
	case <-s.admitted:
	case <-c.Done():
	case <-time.After(maxAdmissionWait):
		s.admitClients()
	}
	return c.Err() == nil
}

// syncRevocations keeps this node's revocations up to date, and enforces them, until ctx ends.
func (s *revocationSync) syncRevocations(ctx context.Context) {
	skipsExchanges := s.cfg.Insecure || s.cfg.PacketConn != nil // a dialer cannot reach a simulated network
	if skipsExchanges {
		s.admitClients()
	}

	tick := time.NewTicker(revocationSyncInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-s.wake:
		}

		// An error that persists is logged only once.
		if err := s.enforceRevocations(); err == nil {
			s.failure.Store(nil)
		} else if last := s.failure.Swap(new(err.Error())); last == nil || *last != err.Error() {
			s.log.Error("cannot update the revocation list completely; the present revocations and all valid lines are in effect",
				"err", err)
		}

		accepted := skipsExchanges || s.exchangeRevocations(ctx)
		if accepted && !s.creds.SelfRevoked() && s.core.SetWithdrawn(false) {
			s.log.Info("this node's certificate is accepted again; rejoining the cluster")
		}
	}
}

// withdrawIfRevoked takes the node out of service if its certificate is revoked.
func (s *revocationSync) withdrawIfRevoked(revoked bool) {
	if revoked && s.core.SetWithdrawn(true) {
		s.log.Error("out of service because of a revocation", "why", s.revokedProblem())
		signal(s.wake)
	}
}

// revokedProblem returns a message if a revocation keeps the node out of service, and otherwise "".
func (s *revocationSync) revokedProblem() string {
	if !s.core.IsWithdrawn() {
		return ""
	}
	serial := s.creds.Present().Leaf.SerialNumber.Text(16)
	undo := "run headroom-node certs revoke --undo --serial " + serial
	if !s.creds.SelfRevoked() {
		return "this node's certificate was revoked, and not all other nodes accept it yet: if that lasts, " + undo + " on one of them"
	}
	return "this node's certificate is revoked: install a new one from headroom-node certs node, or " + undo
}

// enforceRevocations rereads the file of revocations, and closes the connections of revoked credentials.
func (s *revocationSync) enforceRevocations() error {
	_, err := s.creds.RereadRevoked()
	s.withdrawIfRevoked(s.creds.SelfRevoked())
	for _, p := range s.net.endpoint.DropRevoked() {
		s.log.Info("connection closed: its credentials are revoked", "peer", p.String(), "addr", p.Addr.String())
	}
	return err
}

// exchangeRevocations runs one exchange with each reachable node that may lack this node's list,
// or with all of them while a revocation keeps this node out of service. It reports whether this node was out of service
// before the exchanges, and all live nodes have now accepted its certificate.
func (s *revocationSync) exchangeRevocations(ctx context.Context) (accepted bool) {
	heard := s.core.PeerSnapshot()
	own := s.creds.ExportRevocations()
	withdrawn := s.core.IsWithdrawn()
	v := s.core.View() // read before the exchanges, because this round may miss members that join later
	if heard == nil {
		return withdrawn
	}

	var due []cluster.Member
	known := map[cluster.NodeID]exchangeResult{}
	for _, p := range heard.Peers {
		last := s.peers[p.Member.Node]
		hasOwnList := last.incarnation == p.Member.Inc && last.ok && last.mergedList == own
		if hasOwnList && !withdrawn {
			known[p.Member.Node] = last
		} else {
			due = append(due, p.Member)
		}
	}

	accepted = withdrawn && s.includesAllLiveNodes(heard)
	for i, result := range s.exchangeWithAll(ctx, due, own) {
		accepted = accepted && result.ok
		known[due[i].Node] = result
	}
	s.peers = known

	// Entries learned from one peer take effect at once, and another round passes them on to the others.
	if s.creds.ExportRevocations() != own {
		_ = s.enforceRevocations() // if the error persists, the next round logs it
		signal(s.wake)
	}

	// Clients wait until every member has been tried; see revocationSync.
	isUntried := func(m cluster.Member) bool {
		_, tried := known[m.Node]
		return !tried && m.Node != s.id
	}
	if v != nil && len(v.Members) > 1 && !slices.ContainsFunc(v.Members, isUntried) {
		s.admitClients()
	}
	return accepted
}

// includesAllLiveNodes reports whether the snapshot heard includes every node that is in service and whose heartbeats arrive. The
// snapshot omits the nodes to which no connection succeeds, such as nodes that reject this node's certificate.
func (s *revocationSync) includesAllLiveNodes(heard *member.PeerSnapshot) bool {
	return !slices.ContainsFunc(s.net.heartbeats.list(), func(l status.VitalsLink) bool {
		live := l.From != s.id.String() && !l.Left && !l.Withdrawn && l.SilentS < revocationSyncInterval.Seconds()
		return live && !slices.ContainsFunc(heard.Peers, func(p heartbeat.Peer) bool { return p.Member.Node.String() == l.From })
	})
}

// exchangeWithAll returns the result of an exchange with each of the peers.
func (s *revocationSync) exchangeWithAll(ctx context.Context, peers []cluster.Member, own string) []exchangeResult {
	results := make([]exchangeResult, len(peers))
	if len(peers) == 0 {
		return results
	}
	// A revoked node gets the list too, so that it stops serving.
	d, err := transport.NewDialer(transport.DialerConfig{Credentials: s.creds.IgnoringRevocations(), Log: s.log})
	if err != nil {
		s.log.Warn("cannot exchange revocation lists", "err", err)
		return results
	}
	defer d.Close()
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentExchanges)
	for i, p := range peers {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			list, err := s.exchangeWith(ctx, d, p, own)
			results[i] = exchangeResult{incarnation: p.Inc, ok: err == nil, mergedList: list}
			if err != nil {
				s.log.Debug("exchange of revocation lists failed", "peer", p.Node.String(), "err", err)
			}
		})
	}
	wg.Wait()
	return results
}

// exchangeWith sends this node's list to a peer and merges the peer's, unless the peer is revoked.
// It returns the list that the peer has afterwards.
func (s *revocationSync) exchangeWith(ctx context.Context, d *transport.Dialer, peer cluster.Member, own string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	c, err := adminconn.Dial(ctx, d, peer.Addr)
	if err != nil {
		return "", err
	}
	if found := c.Peer().Node; found != peer.Node {
		return "", fmt.Errorf("%s is the address of %v", peer.Addr, found)
	}

	var merged mergedRevocations
	if err := c.Call(ctx, adminMergeRevocations+" "+own, &merged); err != nil {
		return "", err
	}
	if s.net.endpoint.IsRevoked(c.Conn) {
		return "", errors.New("the node's certificate is revoked")
	}

	if merged.List == nil {
		return "", errors.New(merged.Error)
	}
	err = s.mergeRevocationList(peer.Node, *merged.List)
	if err == nil && merged.Error != "" { // only the peer's merge has failed
		return "", errors.New(merged.Error)
	}
	return *merged.List, err
}

// mergeRevocations handles adminMergeRevocations.
func (s *revocationSync) mergeRevocations(from cluster.NodeID, list string) mergedRevocations {
	before := s.creds.ExportRevocations()
	// If the sender's list revokes this node, the sender rejects this node whatever the result of the merge.
	defer s.withdrawIfRevoked(s.creds.RevokedBy(list))
	err := s.mergeRevocationList(from, list)
	after := s.creds.ExportRevocations()
	if after != before {
		_ = s.enforceRevocations() // if the error persists, syncRevocations logs it
		signal(s.wake)
	}
	return mergedRevocations{s.newOutcome("", err), &after}
}

// mergeRevocationList merges another node's list into this node's. A node that receives heartbeats from two clusters
// must not pass revocations from one to the other. So it merges only the list of its own cluster, or a list that
// concerns its own certificate, because a node with a revoked certificate cannot join.
func (s *revocationSync) mergeRevocationList(from cluster.NodeID, list string) error {
	if !s.core.Identity.InSameCluster(from) && !s.core.IsWithdrawn() && !s.creds.RevokedBy(list) {
		return nil // the lists still differ, so the exchange is repeated
	}
	return s.creds.MergeRevocations(list)
}

// changeRevocation handles AdminRevoke and AdminAllow.
func (s *revocationSync) changeRevocation(command, line string) Outcome {
	r, err := certs.ParseRevocation(line)
	if err != nil {
		return s.newOutcome("", err)
	}
	change, done := s.creds.Revoke, fmt.Sprintf("refuses %s", r)
	if command == AdminAllow {
		change, done = s.creds.Allow, fmt.Sprintf("no longer rejects %s%s", r, s.describeOtherRevocations(r))
	} else if s.creds.RevokedBy(string(r)) {
		done += ", its own certificate, and stops serving until it has a new one or the revocation is undone"
	}
	if s.cfg.DataDir == "" {
		done += "; it has no data-dir, so after a restart it depends on the other nodes to remember that"
	}
	err = change(r)
	s.core.RecordRevocation()
	_ = s.enforceRevocations() // if the error persists, syncRevocations logs it
	signal(s.wake)
	return s.newOutcome(done, err)
}

// describeOtherRevocations describes the revocations that may still cover a certificate after r is undone.
// A node does not know which serial numbers belong to which name.
func (s *revocationSync) describeOtherRevocations(r certs.Revocation) string {
	const maxListed = 5
	var others []string
	for _, o := range s.creds.Revocations() {
		if o.BySerial() != r.BySerial() {
			others = append(others, string(o))
		}
	}
	if len(others) == 0 {
		return ""
	}
	if len(others) > maxListed {
		others = append(others[:maxListed], fmt.Sprintf("and %d more", len(others)-maxListed))
	}
	return ", unless one of these remaining revocations covers the certificate: " + strings.Join(others, ", ")
}
