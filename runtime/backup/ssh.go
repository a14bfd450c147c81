package backup

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/tenement-fleet/tenement/api"
)

const wantHostKey = "the SFTP server's public key as `ssh-keyscan HOST` prints it, or its SHA256: fingerprint"

func sshConfig(t Target, user string) (*ssh.ClientConfig, error) {
	fingerprints, algorithms, err := parseHostKeys(t.HostKey)
	if err != nil {
		return nil, err
	}
	config := &ssh.ClientConfig{
		User:              user,
		HostKeyAlgorithms: algorithms,
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			if got := ssh.FingerprintSHA256(key); !slices.Contains(fingerprints, got) {
				return fmt.Errorf("the server has another host key, %s %s: change host_key only if you trust that key", key.Type(), got)
			}
			return nil
		},
	}
	if t.PrivateKey != "" {
		signer, err := ssh.ParsePrivateKey([]byte(t.PrivateKey))
		if err != nil {
			return nil, &api.FieldError{Field: "private_key", Got: hidden, Want: "the text of an SSH key without a passphrase"}
		}
		config.Auth = append(config.Auth, ssh.PublicKeys(signer))
	}
	if t.Password != "" {
		config.Auth = append(config.Auth, ssh.Password(t.Password))
	}
	if len(config.Auth) == 0 {
		return nil, &api.FieldError{Field: "private_key", Want: "a private key or a password for the SFTP server"}
	}
	return config, nil
}

// parseHostKeys also returns the algorithms to ask for, because a server shows only one of its keys.
func parseHostKeys(text string) (fingerprints, algorithms []string, err error) {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if strings.HasPrefix(line, "SHA256:") {
			fingerprints = append(fingerprints, line)
			continue
		}
		key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line)) // a leading host name passes as options
		if err != nil {
			return nil, nil, &api.FieldError{Field: "host_key", Got: hidden, Want: wantHostKey}
		}
		fingerprints = append(fingerprints, ssh.FingerprintSHA256(key))
		if key.Type() == ssh.KeyAlgoRSA {
			algorithms = append(algorithms, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
		} else {
			algorithms = append(algorithms, key.Type())
		}
	}
	if len(fingerprints) == 0 {
		return nil, nil, &api.FieldError{Field: "host_key", Want: wantHostKey}
	}
	// This is OpenSSH's order, so the fingerprint that `ssh` shows is the right one.
	return fingerprints, append(algorithms, ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384,
		ssh.KeyAlgoECDSA521, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256), nil
}
