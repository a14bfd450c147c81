package main

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/pem"
	"errors"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api/client"
)

// authority is what `ten cluster ca --json` prints.
type authority struct {
	PEM string `json:"pem"`
	// Fingerprints are the SHA-256 of the certificates, in their order.
	Fingerprints []string `json:"fingerprints"`
}

func (a *app) caCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ca", Short: "Print the certificate to trust on the cluster's TLS ports",
		Long: `Prints the certificate of the cluster's CA. The CA signs the certificates of the
TLS ports ('ten serve --tls-port'). The certificate is no secret. There are two
while the cluster's secret is replaced: trust both, and run this command again
afterwards.`,
		Example: "  ten cluster ca > ten-ca.pem\n  SSL_CERT_FILE=$PWD/ten-ca.pem terraform init",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			text, err := fetch(cmd.Context(), a, "asking for the certificate", answerTime, (*client.Client).CA)
			if err != nil {
				return err
			}
			out := authority{PEM: string(text), Fingerprints: []string{}}
			for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
				sum := sha256.Sum256(block.Bytes)
				out.Fingerprints = append(out.Fingerprints, hex.EncodeToString(sum[:]))
			}
			switch {
			case len(out.Fingerprints) == 0:
				return errors.New("ask for the certificate: the server answers with something else")
			case a.json:
				return a.printJSON(out)
			default:
				return a.printf("%s", text)
			}
		},
	}
}
