package switchyard

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// The planner's limits for a chart. The planner also counts the files inside packed subcharts.
const (
	maxChartFiles = 5000
	maxChartBytes = 32 << 20
)

const byteOrderMark = "\ufeff"

// Helm disregards subcharts whose names begin with a dot or an underscore, at any depth.
var hiddenSubchart = regexp.MustCompile(`^(charts/[^/]+/)*charts/[._]`)

func isChart(name string) bool {
	info, err := os.Stat(name)
	return (err == nil && info.IsDir()) || strings.HasSuffix(name, ".tgz") || strings.HasSuffix(name, ".tar.gz")
}

// readChart returns the archive of a chart. A folder with the same files always gives the same bytes.
func readChart(name string) ([]byte, error) {
	info, err := os.Stat(name)
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
		return packChart(name)
	case info.Size() > maxChartBytes:
		return nil, fmt.Errorf("the chart %s is larger than %d MiB; package it without the files that it does not need", name, maxChartBytes>>20)
	}
	return os.ReadFile(name)
}

func packChart(root string) ([]byte, error) {
	if info, err := os.Stat(filepath.Join(root, "Chart.yaml")); errors.Is(err, fs.ErrNotExist) || (err == nil && info.IsDir()) {
		return nil, fmt.Errorf("the folder %s contains no Chart.yaml; pass a chart's folder, a .tgz file, or a file of manifests", root)
	}
	rules, err := readIgnoreRules(root)
	if err != nil {
		return nil, err
	}
	if rule := rules.excluding("Chart.yaml", false); rule != nil {
		return nil, fmt.Errorf("%s excludes Chart.yaml; change or remove that rule", rule.origin)
	}

	folder := chartFolder{root: root, rules: rules}
	if err := folder.list("", nil); err != nil {
		return nil, err
	}
	return folder.pack()
}

// chartFolder lists all files before it reads any, so that a folder beyond the limits is refused quickly.
type chartFolder struct {
	root  string
	rules ignoreRules
	// Paths within the chart, separated by slashes.
	files []string
	size  int64
}

type followedLink struct {
	location string
	info     fs.FileInfo
}

func (c *chartFolder) locate(name string) string {
	return filepath.Join(c.root, filepath.FromSlash(name))
}

// list adds the files below a folder, sorted by name. links contains the symbolic links that led to the folder.
func (c *chartFolder) list(folder string, links []followedLink) error {
	entries, err := os.ReadDir(c.locate(folder))
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := c.add(path.Join(folder, entry.Name()), links); err != nil {
			return err
		}
	}
	return nil
}

func (c *chartFolder) add(name string, links []followedLink) error {
	location := c.locate(name)
	own, err := os.Lstat(location)
	if err != nil {
		return err
	}
	info, isLink := own, own.Mode()&fs.ModeSymlink != 0
	if isLink {
		if info, err = os.Stat(location); err != nil {
			return fmt.Errorf("cannot follow the symbolic link %s: %w; repair or remove it", location, errors.Unwrap(err))
		}
	}

	switch {
	case c.rules.excluding(name, info.IsDir()) != nil:
		return nil
	case info.IsDir() && isLink:
		// A link to a parent folder is no loop if .helmignore excludes the way back to the link.
		for _, link := range links {
			if os.SameFile(link.info, own) {
				return fmt.Errorf("the symbolic link %s forms a loop; remove it, or add it to .helmignore", link.location)
			}
		}
		return c.list(name, append(links, followedLink{location, own}))
	case info.IsDir():
		return c.list(name, links)
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file; remove it, or add it to .helmignore", location)
	case hiddenSubchart.MatchString(name) && path.Ext(name) != ".prov":
		return nil
	}

	c.files = append(c.files, name)
	c.size += info.Size()
	const advice = "add the files that it does not need to .helmignore"
	if len(c.files) > maxChartFiles {
		return fmt.Errorf("the chart %s exceeds %d files at %s; %s", c.root, maxChartFiles, name, advice)
	}
	if c.size > maxChartBytes {
		return fmt.Errorf("the chart %s exceeds %d MiB at %s; %s", c.root, maxChartBytes>>20, name, advice)
	}
	return nil
}

func (c *chartFolder) pack() ([]byte, error) {
	var packed bytes.Buffer
	compressor := gzip.NewWriter(&packed)
	archive := tar.NewWriter(compressor)

	for _, name := range c.files {
		content, err := os.ReadFile(c.locate(name))
		if err != nil {
			return nil, err
		}
		content = bytes.TrimPrefix(content, []byte(byteOrderMark))

		// Helm disregards the name of the top folder. A fixed name keeps the bytes independent of the chart's location.
		if err = archive.WriteHeader(&tar.Header{Name: "chart/" + name, Mode: 0o644, Size: int64(len(content))}); err == nil {
			_, err = archive.Write(content)
		}
		if err != nil {
			return nil, fmt.Errorf("failed to pack %s: %w", c.locate(name), err)
		}
	}

	if err := errors.Join(archive.Close(), compressor.Close()); err != nil {
		return nil, fmt.Errorf("failed to pack %s: %w", c.root, err)
	}
	return packed.Bytes(), nil
}
