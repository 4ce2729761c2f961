package main

import (
	"strings"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

const testKey = "q0l5Zk1x+3hYb0t9m2Vd8cR/7aJw4uNfE6sPiHgT1oA="

// TestStrict checks that an empty or unexpanded setting is an error if it is dangerous or with --strict, and a warning otherwise.
// Deliberate settings are neither.
func TestStrict(t *testing.T) {
	for _, c := range []struct {
		file, flag, want string
		isHarmless       bool
	}{
		{file: "shared-keys:", want: "gossipd.yaml:2: shared-keys is empty"},
		{file: "tls-cert: ''\ntls-key: ~\ntls-ca: \"\"", want: "gossipd.yaml:4: tls-ca is empty"},
		{file: "tls-names: []", want: "tls-names is empty"},
		{file: "store:", want: "store is empty"},
		{file: "name: ${HOSTNAME}", want: "name contains ${HOSTNAME}", isHarmless: true},
		{file: "name: web-$HOSTNAME", want: "name contains $HOSTNAME", isHarmless: true},
		{file: "name: '{{ host }}'", want: "name contains {{ host }}", isHarmless: true},
		{flag: "--name=$(POD_NAME)", want: "--name contains $(POD_NAME)", isHarmless: true},
		{flag: "--name=%COMPUTERNAME%", want: "--name contains %COMPUTERNAME%", isHarmless: true},
		{flag: "--shared-keys=", want: "--shared-keys is empty"},
		{flag: "--tls-names= , ", want: "--tls-names is empty"},
		{file: "shared-keys: /etc/shared.key", flag: "--shared-keys=", want: "--shared-keys is empty"},
		{file: "name: ${HOSTNAME}", flag: "--name=a"},
		{flag: "--store=", want: "--store is empty"},
		{flag: "--seeds=", want: "--seeds is empty"},
		{flag: "--store=${DIR}", want: "--store contains ${DIR}"},
		{flag: "--zone=", want: "--zone is empty", isHarmless: true},
		{file: "seeds: []"},
		{file: "keep: $SYS/", flag: "--store=" + t.TempDir()},
		{flag: "--listen=127.0.0.1:7946"},
	} {
		dir := testenv.SocketDir(t)
		args := []string{"run", "--check", "--config=" + write(t, dir, "gossipd.yaml", "cluster: demo\n"+c.file)}
		if c.flag != "" {
			args = append(args, c.flag)
		}
		out, err := gossipd(t, "unix:"+dir+"/api", "", args...)
		isError, warned := c.want != "" && !c.isHarmless, strings.HasPrefix(out, "Configuration has warnings")
		if (err != nil) != isError || isError && !strings.Contains(err.Error(), c.want) || warned != c.isHarmless {
			t.Errorf("file %q, flag %q: output %q, error %v, want an error: %t, a warning: %t", c.file, c.flag, out, err, isError, c.isHarmless)
		}
		_, err = gossipd(t, "unix:"+dir+"/api", "", append(args, "--strict")...)
		if !strings.Contains(errorText(err), c.want) || (err == nil) != (c.want == "") {
			t.Errorf("file %q, flag %q, --strict: error %v, want %q", c.file, c.flag, err, c.want)
		}
	}
}

// TestStrictLimits checks against running nodes that --strict rejects a limit only if it allows no write, not even
// of a held key, which may use the reserve.
func TestStrictLimits(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for flag, isRejected := range map[string]bool{
		"--max-bytes=767": true, "--max-bytes=1024": false, "--max-writer-bytes=383": true, "--max-keys=3": true, "--max-keys=4": false,
	} {
		p := newProcess(t, "a", "--cluster=c", "--name=a", "--listen=127.0.0.1:0", flag)
		_, err := gossipd(t, strings.TrimPrefix(p.api, "--api="), "", append([]string{"run", "--check", "--strict"}, p.args[1:]...)...)
		p.start()
		p.follow("watch", "cluster-id")("added") // the last key that the node writes itself
		line := p.follow("hold", "k", "")("")
		if (err != nil) != isRejected || (line != "held k") != isRejected {
			t.Errorf("%s: --strict returns %v and hold prints %q, want both to fail: %t", flag, err, line, isRejected)
		}
	}
}

// TestEncryptionIsReported checks that --check and the log say whether links are encrypted.
func TestEncryptionIsReported(t *testing.T) {
	t.Parallel()
	keys := write(t, t.TempDir(), "shared.key", testKey)
	for file, want := range map[string]string{"": "inks are not encrypted", keys: "inks are encrypted"} {
		args := []string{"--cluster=test", "--name=a", "--listen=127.0.0.1:0"}
		if file != "" {
			args = append(args, "--shared-keys="+file)
		}
		p := newProcess(t, "a", args...)
		p.want(want, append([]string{"run", "--check"}, args...)...)
		p.start()
		p.want("ready", "check", "--wait=1m")
		p.stop(syscall.SIGTERM)
		log := p.logs.text.String()
		if !strings.Contains(log, want) {
			t.Errorf("with the key file %q, the log is %s, want %q", file, log, want)
		}
	}
}

// TestDoubtfulKeysAreReported checks that a key file that may hold a password or a wrapped key causes a warning, but
// is still accepted.
func TestDoubtfulKeysAreReported(t *testing.T) {
	for text, warns := range map[string]bool{
		"correcthorsebatterystaple123":                         true,
		testKey[:40] + testKey[:24] + "\n" + testKey[20:]:      true, // as "openssl rand -base64 64" prints it
		testKey + "\n" + testKey[20:]:                          false,
		strings.Repeat("0123456789abcdef", 4) + "\n" + testKey: false,
	} {
		dir := testenv.SocketDir(t)
		out, err := gossipd(t, "unix:"+dir+"/api", "", "run", "--check", "--strict", "--cluster=demo", "--name=a",
			"--shared-keys="+write(t, dir, "shared.key", text))
		if err != nil || strings.HasPrefix(out, "Configuration has warnings") != warns {
			t.Errorf("keys %q: output %q, error %v, want a warning: %t", text, out, err, warns)
		}
	}
}

func TestSeedSecretsAreNotQuoted(t *testing.T) {
	for _, seeds := range []string{
		"redis://ann:S3CRET@host", "http-lb=http://ann:S3CRET,S3CRET,S3CRET@host/peers", "http-lb=host/peers?token=a,S3CRET",
		"http-lb=http://ann:a$S3CRET@host/peers",
	} {
		out, err := gossipd(t, "unix:"+testenv.SocketDir(t)+"/api", "", "run", "--check", "--strict", "--cluster=demo", "--seeds="+seeds)
		if text := out + errorText(err); !strings.Contains(text, "--seeds") || strings.Contains(text, "S3CRET") {
			t.Errorf("--seeds=%s: %q, want an error about the flag without the secret", seeds, text)
		}
	}
}
