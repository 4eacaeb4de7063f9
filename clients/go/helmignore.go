package switchyard

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// ignoreRule is one line of .helmignore.
type ignoreRule struct {
	// The file and line number, for errors.
	origin string
	glob   string
	// Whether glob applies to the whole path within the chart. Otherwise it applies to the last element.
	isAnchored  bool
	onlyFolders bool
	// Unlike in .gitignore, a rule with "!" brings no file back. It excludes everything that it does not match.
	isInverted bool
}

type ignoreRules []ignoreRule

// readIgnoreRules returns the rules for a chart's folder. As in Helm, the .helmignore files of subcharts have no effect.
func readIgnoreRules(root string) (ignoreRules, error) {
	// Helm always excludes the hidden files directly in templates.
	rules := ignoreRules{parseIgnoreRule("templates/.?*", "")}

	file := filepath.Join(root, ".helmignore")
	info, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) {
		return rules, nil
	}
	if err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file; remove it", file)
	}
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	for index, line := range strings.Split(strings.TrimPrefix(string(content), byteOrderMark), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}

		origin := fmt.Sprintf("%s:%d", file, index+1)
		if strings.Contains(line, "**") {
			return nil, fmt.Errorf("%s: Helm does not support **; use * for each folder, or a name without a slash for any depth", origin)
		}
		// Helm notices a mistake only if it reaches it while matching this name. Any other malformed pattern matches nothing.
		if _, err := filepath.Match(line, "abc"); err != nil {
			return nil, fmt.Errorf(`%s: the pattern is malformed; complete each [...], and write \[ or \\ for the character itself`, origin)
		}
		rules = append(rules, parseIgnoreRule(line, origin))
	}
	return rules, nil
}

func parseIgnoreRule(line, origin string) ignoreRule {
	rule := ignoreRule{origin: origin}
	line, rule.isInverted = strings.CutPrefix(line, "!")
	line, rule.onlyFolders = strings.CutSuffix(line, "/")
	rule.glob, rule.isAnchored = strings.TrimPrefix(line, "/"), strings.Contains(line, "/")
	return rule
}

// excluding returns the first rule that excludes a path within the chart, or nil.
func (rules ignoreRules) excluding(name string, isFolder bool) *ignoreRule {
	for index, rule := range rules {
		subject := name
		if !rule.isAnchored {
			subject = path.Base(name)
		}
		matches, _ := path.Match(rule.glob, subject)
		if (matches && (isFolder || !rule.onlyFolders)) != rule.isInverted {
			return &rules[index]
		}
	}
	return nil
}
