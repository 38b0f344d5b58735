package daemon

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"headroom/node/client"
	"headroom/node/record"
)

func TestANamespaceIsStrongUnlessASettingImpliesAP(t *testing.T) {
	f := func(wantSetting string, change func(c *Config, ns *NamespaceConfig)) {
		t.Helper()
		c := Config{DataDir: "data", Namespaces: []NamespaceConfig{{Name: "orders"}}}
		change(&c, &c.Namespaces[0])
		c = c.withDefaults().withDefaults()

		var log strings.Builder
		c.logImpliedAP(slog.New(slog.NewJSONHandler(&log, nil)))
		if isStrong := c.Namespaces[0].Strong; isStrong != (wantSetting == "") {
			t.Errorf("with %q: strong = %v", wantSetting, isStrong)
		}
		isImplied := wantSetting != "" && !c.Namespaces[0].Available
		if isLogged := strings.Contains(log.String(), `"setting":"`+wantSetting+`"`); isLogged != isImplied {
			t.Errorf("with %q, the log says %q", wantSetting, log.String())
		}
	}
	type ns = NamespaceConfig
	f("", func(*Config, *ns) {})
	f("", func(c *Config, _ *ns) { c.Witness = true })
	f("", func(c *Config, _ *ns) { c.Number, c.Links = 1, []LinkConfig{{Namespaces: []string{"other"}}} })
	f("", func(c *Config, n *ns) { c.Number, c.Links, n.Strong = 1, []LinkConfig{{}}, true })
	f("consistency: available", func(_ *Config, n *ns) { n.Available = true })
	f("commit: master", func(_ *Config, n *ns) { n.CommitMaster = true })
	f("missing-copies: fresh", func(_ *Config, n *ns) { n.MissingFresh = true })
	f("evict-used", func(_ *Config, n *ns) { n.EvictUsed = 50 })
	f("evict-policy lru", func(_ *Config, n *ns) { n.EvictLRU = true })
	f("xdr", func(c *Config, _ *ns) { c.Number, c.Links = 1, []LinkConfig{{}} })
	f("xdr-accept", func(c *Config, _ *ns) { c.Number, c.Accepts = 1, []AcceptConfig{{Namespaces: []string{"orders"}}} })
	f("cluster-number", func(c *Config, _ *ns) { c.Number = 1 })
	f("a node without a data-dir", func(c *Config, _ *ns) { c.DataDir = "" })
}

func TestARunningStrongNamespaceRejectsEviction(t *testing.T) {
	cfg := Config{DataDir: t.TempDir(), Insecure: true, HTTP: "off", Listen: "127.0.0.1:0"}
	n, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()

	cfg.Namespaces = []NamespaceConfig{{Name: "default", EvictUsed: 50}}
	if err := n.Apply(cfg, nil); err == nil || !strings.Contains(err.Error(), "incompatible with evict-used") {
		t.Errorf("Apply = %v, want a conflict with strong consistency", err)
	}
}

func TestAnExpiredRecordIsGoneAtOnceInBothModes(t *testing.T) {
	bins := []record.Bin{{Name: "v", Value: record.Int(1)}}
	add := []record.Op{{Kind: record.OpAdd, Bin: "v", Value: record.Int(1)}}
	leased := withEachNamespace(smallDevices(t), func(ns *NamespaceConfig) { ns.Leased = true })
	modes := map[string]func(byte, *Config){"log": withDataDirs(t), "devices": smallDevices(t), "leased": leased, "AP": asAP(withDataDirs(t))}
	for name, with := range modes {
		inBubbleWith(t, 2, with, func(b *bubble) {
			ctx := b.t.Context()
			for k := range 5 {
				if err := b.c.Put(ctx, intKey(k), bins, client.WithTTL(time.Second)); err != nil {
					b.t.Fatal(err)
				}
			}
			time.Sleep(2 * time.Second) // of the bubble

			_, getErr := b.c.Get(ctx, intKey(0))
			batch, err := b.c.BatchGet(ctx, []client.Key{intKey(1)})
			if err != nil {
				b.t.Fatal(err)
			}
			for i, err := range []error{getErr, batch[0].Err, b.c.Touch(ctx, intKey(2), time.Hour)} {
				if !errors.Is(err, client.ErrNotFound) {
					b.t.Errorf("%s: call %d: %v, want not found", name, i, err)
				}
			}

			_, err = b.c.Operate(ctx, intKey(3), add)
			if got, getErr := b.get(3); got != 1 || errors.Join(err, getErr) != nil {
				b.t.Errorf("%s: the counter is %d, want a new one: %v, %v", name, got, err, getErr)
			}
		})
	}
}

func TestNoNodeOfThreeAnswersAStrongReadWithoutAConfirmation(t *testing.T) {
	inBubbleWith(t, 3, withDataDirs(t), func(b *bubble) {
		b.fill(1)
		time.Sleep(time.Second) // of the bubble
		d, _ := intKey(0).Digest()
		for id, n := range b.nodes {
			if _, _, ok := (*gatewayNode)(&n.environment).Lookup(0, &d, nil); ok {
				b.t.Errorf("node%d has answered before a majority had confirmed the View", id)
			}
		}
	})
}
