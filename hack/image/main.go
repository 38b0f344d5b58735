// Command image writes the container image as a tar archive, without a Docker daemon. The
// archive is accepted by docker load, podman load, ctr images import, crane push and skopeo.
//
// The image has the same contents and settings as the one built from hack/deploy/Dockerfile. The output is
// reproducible: identical binaries give an identical archive.
package main

import (
	"archive/tar"
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// nonRootUID is the conventional ID of the unprivileged user in minimal images.
const nonRootUID = 65532

func main() {
	var (
		dir  = flag.String("programs", "", "directory of the static headroom-* programs and their licences")
		arch = flag.String("arch", "amd64", "their architecture")
		tag  = flag.String("tag", "", "name and tag of the image")
		out  = flag.String("out", "", "the archive to write")
	)
	flag.Parse()
	if err := writeImage(*dir, *arch, *tag, *out); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func writeImage(dir, arch, tag, out string) error {
	ref, err := name.NewTag(tag)
	if err != nil {
		return err
	}
	files, err := rootFiles(dir)
	if err != nil {
		return err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(files)), nil
	}, tarball.WithCompressedCaching)
	if err != nil {
		return err
	}
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS:           "linux",
		Architecture: arch,
		RootFS:       v1.RootFS{Type: "layers"},
		Config:       imageConfig(ref.TagStr()),
	})
	if err != nil {
		return err
	}
	if img, err = mutate.AppendLayers(img, layer); err != nil {
		return err
	}
	return tarball.WriteToFile(out, ref, img)
}

func imageConfig(version string) v1.Config {
	return v1.Config{
		User:         fmt.Sprintf("%d:%d", nonRootUID, nonRootUID),
		Env:          []string{"PATH=/bin"},
		WorkingDir:   "/data",
		Volumes:      map[string]struct{}{"/data": {}},
		ExposedPorts: map[string]struct{}{"4300/udp": {}, "4300/tcp": {}, "9300/tcp": {}},
		StopSignal:   "SIGTERM",
		Healthcheck: &v1.HealthConfig{
			Test:        []string{"CMD", "headroom-node", "status"},
			Interval:    10 * time.Second,
			Timeout:     5 * time.Second,
			StartPeriod: 30 * time.Second,
		},
		Entrypoint: []string{"headroom-node"},
		Cmd:        []string{"run", "--http", "0.0.0.0:9300"},
		Labels:     map[string]string{"org.opencontainers.image.version": version, "org.opencontainers.image.licenses": "Apache-2.0"},
	}
}

// rootFiles returns the image's file system as a tar archive.
func rootFiles(dir string) ([]byte, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range []*tar.Header{
		{Typeflag: tar.TypeDir, Name: "bin/", Mode: 0o755},
		{Typeflag: tar.TypeDir, Name: "data/", Mode: 0o700, Uid: nonRootUID, Gid: nonRootUID},
		{Typeflag: tar.TypeDir, Name: "data/headroom-data/", Mode: 0o700, Uid: nonRootUID, Gid: nonRootUID},
		{Typeflag: tar.TypeDir, Name: "licenses/", Mode: 0o755},
	} {
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
	}

	for _, h := range []*tar.Header{
		{Name: "bin/headroom-loadgen", Mode: 0o755},
		{Name: "bin/headroom-node", Mode: 0o755},
		{Name: "bin/headroom-planner", Mode: 0o755},
		{Name: "bin/headroom-reports", Mode: 0o755},
		{Name: "licenses/copyright", Mode: 0o644},
		{Name: "licenses/THIRD-PARTY-NOTICES", Mode: 0o644},
	} {
		content, err := os.ReadFile(filepath.Join(dir, filepath.Base(h.Name)))
		if err != nil {
			return nil, err
		}

		h.Size = int64(len(content))
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := w.Write(content); err != nil {
			return nil, err
		}
	}

	err := w.Close()
	return b.Bytes(), err
}
