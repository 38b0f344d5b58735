// Package serve lists the results below a directory on a web page, with links to their reports
// and a form for comparing runs. It renders on request and writes no files.
//
// Each request scans the directory without following symbolic links, and can name only a folder that this scan has
// found. Nothing outside the directory is therefore reachable. Requests for host names other than loopback are
// rejected, which prevents DNS rebinding.
package serve

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"sync"

	"headroom/reports/page"
	"headroom/workloads/loopback"
)

// Limits on scanning, listing and caching.
const (
	maxScanDepth      = 4      // levels of folders below the directory
	maxScannedEntries = 20_000 // directory entries that a scan visits
	maxListedFolders  = 500    // folders in the list, newest first
	maxCachedPages    = 8      // cached pages, which take a few megabytes each
	maxComparedRuns   = 12     // runs in one comparison
)

// Config holds the directory of a Server and the functions that render its reports.
type Config struct {
	Dir string
	// Render returns the report of one folder. Compare returns a comparison of several.
	Render  func(path string) (*page.Document, error)
	Compare func(paths []string) (*page.Document, error)
}

// Server is an http.Handler for one directory.
type Server struct {
	cfg Config
	mux *http.ServeMux

	mu      sync.Mutex             // guards the caches; one folder is read at a time
	cache   []cachedPage           // least recently used first
	entries map[string]folderEntry // by file
}

type cachedPage struct {
	key  string
	html []byte
}

// New returns a server for a directory that exists.
func New(cfg Config) (*Server, error) {
	info, err := os.Stat(cfg.Dir)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory", cfg.Dir)
	}
	s := &Server{cfg: cfg, mux: http.NewServeMux(), entries: map[string]folderEntry{}}
	s.mux.HandleFunc("GET /{$}", s.serveIndex)
	s.mux.HandleFunc("GET /report", s.serveReport)
	s.mux.HandleFunc("GET /compare", s.serveComparison)
	return s, nil
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	loopback.Guard(s.mux).ServeHTTP(w, r)
}

// scanFolders lists the folders by path, without their results. Symbolic links are not followed.
func (s *Server) scanFolders() (list []folderEntry) {
	seen := 0
	job := -1 // the index in list of the last sizing job, or -1 before the first
	root := filepath.Clean(s.cfg.Dir)
	_ = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		seen++
		if seen > maxScannedEntries {
			return filepath.SkipAll
		}
		if err != nil || !d.IsDir() {
			return nil // skip files and unreadable folders
		}

		rel, err := filepath.Rel(root, path)
		isHidden := rel != "." && strings.HasPrefix(d.Name(), ".")
		isTooDeep := strings.Count(rel, string(filepath.Separator)) >= maxScanDepth
		if err != nil || isHidden || isTooDeep {
			return filepath.SkipDir
		}

		e, ok := findEntry(path, rel)
		if !ok {
			return nil
		}

		// The walk is depth-first, so the results of a sizing job directly follow it.
		isInJob := job >= 0 && (list[job].Path == "." || strings.HasPrefix(rel, list[job].Path+string(filepath.Separator)))
		if isInJob {
			e.sizingJobPath = list[job].Path
			list[job].Inner++
		} else if e.isSizing() {
			job = len(list)
		}
		list = append(list, e)
		return nil
	})

	return list
}

// findFolders returns the listed folders that a request names, in the order of their
// start.
func (s *Server) findFolders(names []string) (list []folderEntry, err error) {
	all := s.scanFolders()
	for _, n := range names {
		i := slices.IndexFunc(all, func(e folderEntry) bool { return e.Path == n })
		if i < 0 {
			return nil, fmt.Errorf("run folder %q not found", n)
		}
		s.read(&all[i])
		list = append(list, all[i])
	}
	sort.SliceStable(list, func(i, j int) bool { return list[i].Started.Before(list[j].Started) })
	return list, nil
}

func (s *Server) serveReport(w http.ResponseWriter, r *http.Request) {
	names := r.URL.Query()["run"]
	if len(names) != 1 {
		writeError(w, http.StatusBadRequest, nil, "specify one run: /report?run=FOLDER")
		return
	}
	s.respond(w, names, func(paths []string) (*page.Document, error) { return s.cfg.Render(paths[0]) })
}

func (s *Server) serveComparison(w http.ResponseWriter, r *http.Request) {
	names := r.URL.Query()["run"]
	if len(names) < 2 || len(names) > maxComparedRuns {
		writeError(w, http.StatusBadRequest, nil, fmt.Sprintf("select 2 to %d runs, not %d", maxComparedRuns, len(names)))
		return
	}
	s.respond(w, names, s.cfg.Compare)
}

// respond writes the page for the named folders, which it renders unless it is cached.
func (s *Server) respond(w http.ResponseWriter, names []string, render func([]string) (*page.Document, error)) {
	list, err := s.findFolders(names)
	if err != nil {
		writeError(w, http.StatusNotFound, names, err.Error())
		return
	}

	// The key includes the versions, so that a run that has gone on, or was rewritten, is rendered again.
	key := ""
	paths := make([]string, len(list))
	for i, e := range list {
		paths[i] = filepath.Join(s.cfg.Dir, e.Path)
		key += fmt.Sprintf("%q %q ", e.Path, e.version)
		names[i] = e.Path
	}
	html, err := s.renderCached(key, func() (*page.Document, error) {
		d, err := render(paths)
		if err == nil {
			d.Served = &page.Served{Folders: names}
		}
		return d, err
	})
	if err != nil {
		writeError(w, http.StatusUnprocessableEntity, names, err.Error())
		return
	}

	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = w.Write(html) // fails only if the client has disconnected
}

func (s *Server) renderCached(key string, render func() (*page.Document, error)) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for i, c := range s.cache {
		if c.key == key {
			s.cache = append(slices.Delete(s.cache, i, i+1), c) // c becomes the most recently used
			return c.html, nil
		}
	}

	d, err := render()
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	if err := page.WriteHTML(&b, d); err != nil {
		return nil, err
	}

	s.cache = append(s.cache, cachedPage{key, b.Bytes()})
	if len(s.cache) > maxCachedPages {
		s.cache = slices.Delete(s.cache, 0, 1)
	}
	return b.Bytes(), nil
}

// writeError writes a page that states why there is no report, and leads back to the list.
func writeError(w http.ResponseWriter, status int, folders []string, text string) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	d := &page.Document{Kind: "Headroom reports", Title: "No report", Lead: text, Served: &page.Served{Folders: folders}}
	_ = page.WriteHTML(w, d) // fails only if the client has disconnected
}
