// Package backup implements the backup and restore subcommands of headroom-node, and owns the
// file format that format.go describes. It accesses the cluster as an ordinary client.
//
// A backup is a directory with the manifest backup.json, and the files 000.records to 255.records. File N holds the
// partitions 16 N to 16 N + 15. During the backup, unfinished.json lists the finished files. A reader rejects a
// manifest of an unknown version, but adding a field does not change the version.
//
// An incremental backup and a restore hold the versions of one partition in memory for each worker, and use fewer
// workers if memory is short.
//
// Invariant: backup.json exists only when every file is complete and synced. Until then, running
// the same command again resumes the backup.
//
// Start reading at Commands, then backupJob in write.go and restorer in restore.go.
package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"headroom/node/cgroup"
	"headroom/node/client"
	"headroom/node/cluster"
	"headroom/node/internal/admin/adminclient"
	"headroom/workloads/command"
	"headroom/workloads/units"
)

// Commands are the commands of this package.
func Commands() []command.Subcommand {
	return []command.Subcommand{
		{Name: "backup", RequiredFlags: "--out DIR", About: "back up a namespace to files while the cluster serves requests",
			LongHelp: `The backup is not a snapshot: each record is saved as it was at some moment during the run. To resume
an interrupted backup, run the command again with the same directory. Records that are corrupt on all
nodes are skipped and listed; the exit code is then 3, and the backup is valid for all other records.`,
			Example: `headroom-node backup --namespace users --out sunday
headroom-node backup --namespace users --out monday --since sunday   # incremental`, Setup: backupCommand},
		{Name: "restore", Args: "DIR…", About: "restore a backup into a cluster of any size",
			LongHelp: `Records keep their original write time. A record that is newer in the cluster is kept, unless
--replace is given; one that was deleted there comes back. An incremental backup needs those that it
continues, and also applies its deletes. If a restore is interrupted, run it again.`,
			Example: `headroom-node restore sunday
headroom-node restore monday sunday     # an incremental backup and its base
headroom-node restore sunday --check    # verify the backup without restoring it`, Setup: restoreCommand},
	}
}

const (
	// maxWorkers limits the record files that are processed concurrently. There is usually one worker per node, because
	// the partitions of a file are spread over all nodes.
	maxWorkers = 32
	// unthrottledWorkersPerNode keeps a node's devices busy while pages are sent and written.
	unthrottledWorkersPerNode = 4
	// workerBytesPerRecord is the memory allowed for each record of a partition that a worker compares with a backup.
	// It covers three maps of up to 100 bytes per entry, and as much garbage.
	workerBytesPerRecord = 600
)

// limitWorkers returns how many of the wanted workers fit in memory, but at least one. Each worker compares one
// partition with the backups at a time. memory is in bytes, or zero if it is unknown. A nil backup is ignored.
func limitWorkers(wanted int, memory int64, backups ...*manifest) int {
	workers := int64(min(wanted, maxWorkers))
	for _, m := range backups {
		if m != nil && memory > 0 {
			recordsPerPartition := max(m.Records/cluster.Partitions, 1)
			workers = min(workers, memory/workerBytesPerRecord/recordsPerPartition)
		}
	}
	return int(max(workers, 1))
}

func backupCommand(f *pflag.FlagSet) command.RunFunc {
	flags := adminclient.AddFlags(f)
	namespace := f.String("namespace", client.DefaultNamespace, "`NAME` of the namespace")
	out := f.StringP("out", "o", "", "`DIR` to create for the backup")
	since := f.String("since", "", "make an incremental backup, based on the earlier backup in `DIR`")
	rate := adminclient.RateFlag(f)
	return func(_ context.Context, c *command.Invocation) error {
		if *out == "" {
			return command.Usagef("backup needs --out DIR")
		}
		ctx := command.InterruptContext()
		db, err := flags.Client(ctx, *namespace)
		if err != nil {
			return err
		}
		defer db.Close()

		j := &backupJob{db: db, dir: *out, baseDir: *since}
		if j.throttle, err = flags.NewThrottle(db, int64(*rate)); err != nil {
			return err
		}
		defer j.throttle.Close()

		unlock, err := j.prepareDirectory(*namespace)
		if err != nil {
			return err
		}
		defer unlock()
		stop := reportProgress(c.Err, func() progress {
			j.mu.Lock()
			defer j.mu.Unlock()
			return progress{int64(len(j.manifest.Files)), sliceCount,
				fmt.Sprintf("%d of %d files, %d records, %v", len(j.manifest.Files), sliceCount, j.manifest.Records, units.Bytes(j.manifest.Bytes).Human())}
		})

		workers := len(db.Members())
		if *rate == 0 {
			workers *= unthrottledWorkersPerNode
		}
		err = j.run(ctx, limitWorkers(workers, cgroup.Usable().Memory, j.baseManifest))
		stop()
		if err == nil {
			err = j.finish()
		}
		if err != nil {
			return fmt.Errorf("the backup in %s is incomplete; run the same command again to resume: %w", *out, err)
		}
		if _, err = fmt.Fprintf(c.Out, "%s: %d records, %v\n", *out, j.manifest.Records, units.Bytes(j.manifest.Bytes).Human()); err != nil {
			return err
		}
		list, err := j.manifest.skippedDigests()
		if err != nil {
			return err
		}
		return adminclient.ReportCorrupt(c.Err, j.manifest.Unreadable, list)
	}
}

// progress is the progress of a long command, as a fraction and as text.
type progress struct {
	done, total int64
	text        string
}

// estimateRemaining returns an estimate of the remaining time as text, or "" if there was no progress. The parameter
// from is an earlier progress reading, and since is the time elapsed after that reading.
func (p progress) estimateRemaining(from progress, since time.Duration) string {
	if p.done <= from.done {
		return ""
	}
	s := since.Seconds() / float64(p.done-from.done) * float64(p.total-p.done)
	switch {
	case s < 120:
		return fmt.Sprintf(", about %.0f s left", s)
	case s < 120*60:
		return fmt.Sprintf(", about %.0f min left", s/60)
	}
	return fmt.Sprintf(", about %.0f h left", s/3600)
}

// progressInterval is the interval between progress lines.
const progressInterval = 10 * time.Second

// estimateWarmUp is the initial period that the estimate of the remaining time ignores.
const estimateWarmUp = 2 * time.Second

// reportProgress prints a progress line each progressInterval, until stop is called.
func reportProgress(w io.Writer, current func() progress) (stop func()) {
	quit, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		t := time.NewTicker(progressInterval)
		defer t.Stop()
		warmedUp := time.After(estimateWarmUp)
		var began time.Time
		var from progress
		for {
			select {
			case <-warmedUp:
				began, from = time.Now(), current()
			case <-t.C:
				p := current()
				fmt.Fprintln(w, p.text+p.estimateRemaining(from, time.Since(began)))
			case <-quit:
				return
			}
		}
	}()
	return func() {
		close(quit)
		<-ended
	}
}

// prepareDirectory creates the directory, or resumes an interrupted backup in it. The directory stays locked
// until unlock is called.
func (j *backupJob) prepareDirectory(namespace string) (unlock func(), err error) {
	if j.baseDir != "" {
		if j.baseManifest, err = openFinishedBackup(j.baseDir); err != nil {
			return nil, err
		}
		if j.baseManifest.Namespace != namespace {
			return nil, command.Usagef("--since %s is a backup of namespace %s, not of %s", j.baseDir, j.baseManifest.Namespace, namespace)
		}
	}

	if err := os.MkdirAll(j.dir, 0o700); err != nil {
		return nil, err
	}
	lock, err := os.Open(j.dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		lock.Close()
		return nil, fmt.Errorf("another process is writing a backup to %s", j.dir)
	}

	if err := j.openManifest(namespace); err != nil {
		lock.Close()
		return nil, err
	}
	return func() { lock.Close() }, nil
}

// openManifest reads the manifest of an interrupted backup, or creates a new one.
func (j *backupJob) openManifest(namespace string) error {
	list, err := os.ReadDir(j.dir)
	if err != nil {
		return err
	}

	j.manifest = &manifest{
		Format:    Format,
		ID:        rand.Text(),
		Cluster:   j.db.Map().Cluster,
		Namespace: namespace,
		Began:     time.Now().UTC(),
		Files:     []sliceFile{},
	}
	if j.baseManifest != nil {
		j.manifest.BaseID = j.baseManifest.ID
	}

	// The directory is empty, or an earlier run was interrupted during this first save.
	if !slices.ContainsFunc(list, func(e fs.DirEntry) bool { return e.Name() != unfinishedManifestName+".tmp" }) {
		return j.manifest.save(j.dir, unfinishedManifestName)
	}

	// A directory with files is used only to resume the same backup, so that nothing else is overwritten.
	if _, err := os.Stat(filepath.Join(j.dir, manifestName)); err == nil {
		return command.Usagef("%s holds a finished backup: choose another directory", j.dir)
	}
	m, err := loadManifest(j.dir, unfinishedManifestName)
	if errors.Is(err, fs.ErrNotExist) {
		return command.Usagef("%s is not empty and holds no backup: choose another directory", j.dir)
	}
	if err != nil {
		return err
	}
	if m.Cluster != j.manifest.Cluster || m.Namespace != namespace || m.BaseID != j.manifest.BaseID {
		return command.Usagef("%s holds a different, unfinished backup, of namespace %s in cluster %s: choose another directory, or use the same --namespace and --since",
			j.dir, m.Namespace, m.Cluster)
	}
	j.manifest = m
	return nil
}

func restoreCommand(f *pflag.FlagSet) command.RunFunc {
	flags := adminclient.AddFlags(f)
	namespace := f.String("namespace", "", "`NAME` of the namespace to write to (default: that of the backup)")
	replace := f.Bool("replace", false, "also overwrite records that were written after the backup")
	check := f.Bool("check", false, "verify the backup without restoring it")
	rate := adminclient.RateFlag(f)

	return func(_ context.Context, c *command.Invocation) error {
		ctx := command.InterruptContext()
		chain, err := openChain(c.Args)
		if err != nil {
			return err
		}
		newest := chain.manifests[0]
		allSlices := slices.Collect(indexesUpTo(sliceCount))

		if *check {
			ignore := func(*recordEntry) error { return nil }
			err := forEachParallel(ctx, allSlices, 2, func(_ context.Context, i int) error {
				return chain.visitSlice(i, recordVisitor{ignore, ignore, func() error { return nil }})
			})
			if err == nil {
				_, err = fmt.Fprintf(c.Out, "%s is intact: %d records%s\n", chain.dirs[0], newest.Records, newest.describeSkipped())
			}
			return err
		}

		*namespace = cmp.Or(*namespace, newest.Namespace)
		db, err := flags.Client(ctx, *namespace)
		if err != nil {
			return err
		}
		defer db.Close()

		r := &restorer{db: db, overwriteNewer: *replace}
		if r.throttle, err = flags.NewThrottle(db, int64(*rate)); err != nil {
			return err
		}
		defer r.throttle.Close()
		if r.namespace, err = db.NamespaceIndex(*namespace); err != nil {
			return err
		}

		stop := reportProgress(c.Err, func() progress {
			done := r.counts.processedRecords()
			return progress{done, newest.Records, fmt.Sprintf("%d of %d records", done, newest.Records)}
		})
		workers := limitWorkers(len(db.Members()), cgroup.Usable().Memory, chain.manifests...)
		err = forEachParallel(ctx, allSlices, workers, func(ctx context.Context, i int) error { return r.restoreSlice(ctx, chain, i) })
		stop()
		if err != nil {
			return fmt.Errorf("the restore is incomplete; run the same command again: %w (%v)", err, &r.counts)
		}

		_, err = fmt.Fprintf(c.Out, "%v%s\n", &r.counts, newest.describeSkipped())
		return err
	}
}
