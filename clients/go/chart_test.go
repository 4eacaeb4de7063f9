package switchyard

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// folderCase is an entry of testdata/chart_folders.json, which the Python package's tests read too. The results are those of
// `helm package`. Each folder also contains Chart.yaml.
type folderCase struct {
	Name       string
	Helmignore string
	// The files to create, by whether the archive contains them. .helmignore is included unless it is listed as excluded.
	Included, Excluded []string
	// The targets of symbolic links, and the files that the links add to the archive.
	Links  map[string]string
	Linked []string
	// A part of the error, if the folder is refused.
	Error string
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, root, name, content string) string {
	t.Helper()
	file := filepath.Join(root, name)
	must(t, os.MkdirAll(filepath.Dir(file), 0o755))
	must(t, os.WriteFile(file, []byte(content), 0o644))
	return file
}

// newChart returns a folder with an empty Chart.yaml.
func newChart(t *testing.T) string {
	return filepath.Dir(writeFile(t, t.TempDir(), "web/Chart.yaml", ""))
}

func archiveOf(t *testing.T, path string) []byte {
	t.Helper()
	request, err := ReadRequest(path, "east")
	must(t, err)
	return request.Plan.Design.GetChart().GetArchive()
}

// unpack returns the contents of an archive's files, by their paths below the top folder.
func unpack(t *testing.T, archive []byte) map[string]string {
	t.Helper()
	unzipped, err := gzip.NewReader(bytes.NewReader(archive))
	must(t, err)
	if unzipped.Name != "" || !unzipped.ModTime.IsZero() {
		t.Errorf("the gzip header has a name or a time: %+v", unzipped.Header)
	}

	files := map[string]string{}
	for reader := tar.NewReader(unzipped); ; {
		header, err := reader.Next()
		if err == io.EOF {
			return files
		}
		must(t, err)
		name, isInTopFolder := strings.CutPrefix(header.Name, "chart/")
		if !isInTopFolder || header.Typeflag != tar.TypeReg || header.Mode != 0o644 || header.ModTime.Unix() != 0 || header.Uname != "" {
			t.Errorf("unexpected header: %+v", header)
		}
		content, err := io.ReadAll(reader)
		must(t, err)
		files[name] = string(content)
	}
}

func checkRefused(t *testing.T, path, words string) {
	t.Helper()
	if _, err := ReadRequest(path, "east"); err == nil || !strings.Contains(filepath.ToSlash(err.Error()), words) {
		t.Errorf("got the error %v, want one with %q", err, words)
	}
}

func TestChartFolderIsPackedWithTheSameFilesAsByHelm(t *testing.T) {
	table, err := os.ReadFile("testdata/chart_folders.json")
	must(t, err)
	var cases []folderCase
	must(t, json.Unmarshal(table, &cases))

	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			root := newChart(t)
			for _, name := range slices.Concat(c.Included, c.Excluded) {
				writeFile(t, root, name, "*")
			}
			want := slices.Concat([]string{"Chart.yaml"}, c.Included, c.Linked)
			if c.Helmignore != "" {
				writeFile(t, root, ".helmignore", c.Helmignore)
				if !slices.Contains(c.Excluded, ".helmignore") {
					want = append(want, ".helmignore")
				}
			}
			for name, target := range c.Links {
				link := filepath.Join(root, name)
				must(t, os.MkdirAll(filepath.Dir(link), 0o755))
				must(t, os.Symlink(target, link))
			}

			if c.Error != "" {
				checkRefused(t, root, c.Error)
				return
			}
			slices.Sort(want)
			if got := slices.Sorted(maps.Keys(unpack(t, archiveOf(t, root)))); !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func TestChartFilesLoseOnlyTheirByteOrderMark(t *testing.T) {
	root := newChart(t)
	writeFile(t, root, "values.yaml", "\ufeffa: 1\r\n")
	writeFile(t, root, "files/logo", "\x00\xff\ufeff")

	want := map[string]string{"Chart.yaml": "", "values.yaml": "a: 1\r\n", "files/logo": "\x00\xff\ufeff"}
	if got := unpack(t, archiveOf(t, root)); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSameChartFilesGiveTheSameBytes(t *testing.T) {
	first, second := newChart(t), newChart(t)
	writeFile(t, first, "a", "1")
	writeFile(t, first, "b", "2")
	must(t, os.Chmod(writeFile(t, second, "b", "2"), 0o700))
	must(t, os.Chtimes(writeFile(t, second, "a", "1"), time.Time{}, time.Unix(1e9, 0)))
	must(t, os.Rename(second, second+"-copy"))

	if !bytes.Equal(archiveOf(t, first), archiveOf(t, second+"-copy")) {
		t.Error("the archives differ")
	}
}

func TestChartBeyondTheLimitsIsRefused(t *testing.T) {
	root := newChart(t)
	large := writeFile(t, root, "large.tgz", "")
	must(t, os.Truncate(large, 32<<20))
	for number := range 4998 {
		writeFile(t, root, fmt.Sprint("files/", number), "")
	}
	if count := len(unpack(t, archiveOf(t, root))); count != 5000 {
		t.Errorf("got %d files at the limits, want 5000", count)
	}

	must(t, os.Truncate(large, 32<<20+1))
	checkRefused(t, root, "exceeds 32 MiB at large.tgz")
	checkRefused(t, large, "is larger than 32 MiB")

	writeFile(t, root, ".helmignore", "large.tgz")
	writeFile(t, root, "more", "")
	checkRefused(t, root, "exceeds 5000 files at more")
}

func TestReadRequestTellsChartsFromOtherFiles(t *testing.T) {
	root := t.TempDir()
	for _, name := range []string{"web-1.0.0.tgz", "web.tar.gz"} {
		if got := archiveOf(t, writeFile(t, root, name, "packed")); string(got) != "packed" {
			t.Errorf("%s: got the archive %q", name, got)
		}
	}

	manifests := writeFile(t, root, "web.yaml", "kind: Service")
	request, err := ReadRequest(manifests, "east")
	must(t, err)
	if files := request.Plan.Design.GetFiles().GetFiles(); len(files) != 1 || string(files[0].Content) != "kind: Service" {
		t.Errorf("got the files %v", files)
	}

	checkRefused(t, root, "contains no Chart.yaml")
	if _, err := ReadRequest(filepath.Join(root, "missing.tgz")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got the error %v for a missing archive", err)
	}
}

func TestDeviceInChartIsRefused(t *testing.T) {
	for _, name := range []string{"device", ".helmignore"} {
		root := newChart(t)
		must(t, os.Symlink(os.DevNull, filepath.Join(root, name)))
		checkRefused(t, root, name+" is not a regular file")
	}
}
