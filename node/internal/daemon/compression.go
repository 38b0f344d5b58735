package daemon

import "headroom/node/status"

import "context"

// runCompression trains and replaces a namespace's dictionaries until ctx ends.
func (ns *namespace) runCompression(ctx context.Context) {
	ns.store.RunCompression(ctx, func(err error) {
		ns.log.Warn("cannot update the compression dictionaries; will try again", "namespace", ns.cfg.Name, "err", err)
	})
}

// logDictionaryRecovery reports the dictionary files that the engine could not use when it was opened.
func (ns *namespace) logDictionaryRecovery() {
	switch rec := ns.store.Recovery(); {
	case rec.RecordsWithoutDictionary > 0:
		ns.log.Error("a compression dictionary is lost: its records are unavailable until replicas repair them, "+
			"or until you stop the node and restore a dictionary file as "+ns.cfg.Name+".dictionaries-copy",
			"namespace", ns.cfg.Name, "records", rec.RecordsWithoutDictionary, "err", rec.DictionaryErr)
	case rec.DictionaryErr != nil:
		ns.log.Warn("a compression dictionary file is unusable and will be rewritten; no record is affected",
			"namespace", ns.cfg.Name, "err", rec.DictionaryErr)
	}
}

func (ns *namespace) addCompressionStats(s *status.Namespace) {
	c := ns.store.Compression()
	s.Compression, s.CompressionRatio = ns.currentConfig().Compression, c.Ratio
	s.Dictionaries, s.RetiringDictionaries = c.Dictionaries, c.Retiring
	s.Compressing = c.Busy
}
