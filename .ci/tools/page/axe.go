package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/chromedp/chromedp"
)

// The version of the accessibility checker axe-core, and the SHA-512 checksum of its npm package.
const (
	axeVersion = "4.14.2"
	axeSum     = "POyDiMUcBlYvKLxbdT37keTrHmXPypL5mdSbI3teL1D0hVD4WyRkz/qSZ8xgS+xnHf10W2cd1Ss6VzMWX7cVWA=="
)

// fetchAxe downloads axe-core into dir with npm, verifies its checksum, and returns the script.
func fetchAxe(ctx context.Context, dir string) (string, error) {
	npm := exec.CommandContext(ctx, "npm", "pack", "--silent", "--pack-destination", dir, "axe-core@"+axeVersion)
	npm.Stderr = os.Stderr
	if err := npm.Run(); err != nil {
		return "", fmt.Errorf("fetch axe-core: %w", err)
	}
	text, err := os.ReadFile(filepath.Join(dir, "axe-core-"+axeVersion+".tgz"))
	if err != nil {
		return "", err
	}
	if sum := sha512.Sum512(text); base64.StdEncoding.EncodeToString(sum[:]) != axeSum {
		return "", errors.New("the axe-core package does not match its checksum")
	}
	z, err := gzip.NewReader(bytes.NewReader(text))
	if err != nil {
		return "", err
	}
	for files := tar.NewReader(z); ; {
		file, err := files.Next()
		if err != nil {
			return "", fmt.Errorf("find axe.min.js: %w", err)
		}
		if file.Name == "package/axe.min.js" {
			script, err := io.ReadAll(files)
			return string(script), err
		}
	}
}

// audit runs axe-core on the current page and fails on any violation. Running axe-core slows the page down, and the
// page reacts by refreshing less often. To avoid a long wait in the next step, audit forces a refresh afterward.
func audit(script string) action {
	const run = `(async () => {
		const found = (await axe.run({resultTypes: ['violations']})).violations
		if (typeof refresh == 'function') { infosDue = 0; refresh() } // only the status page refreshes; visit would close its error
		return found.flatMap(v => v.nodes.map(n => v.id + ': ' + n.target.join(' ') + ': ' + n.failureSummary.replace(/\s+/g, ' ')))
	})()`
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		if _, err := chromedp.Evaluate[chromedp.Void](`if (!window.axe) { `+script+` }`)(ctx, t); err != nil {
			return err
		}
		found, err := chromedp.Evaluate[[]string](run, chromedp.EvalAwaitPromise)(ctx, t)
		if err == nil && len(found) > 0 {
			err = errors.New("axe-core found violations:\n" + strings.Join(found, "\n"))
		}
		return err
	})
}
