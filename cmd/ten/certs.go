package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// certificateTime is the default wait for an order. A DNS provider may need minutes for each record.
const certificateTime = 10 * time.Minute

// unknownLooks is how often --wait looks again for a host without an order. A server that has just
// started stores its settings in the background.
const unknownLooks = 5

func (a *app) certsCommand() *cobra.Command {
	var all, wait bool
	timeout := api.Duration(certificateTime)
	cmd := &cobra.Command{
		Use: "certs [HOST]", Short: "Show the certificates for HTTPS, and why one is missing",
		Long: `Shows the problems first, then the certificates and the queue of orders. A long
list is summed up, unless you add --all. Certificates from files are those of
the server that answers.

With a HOST it shows the certificate that covers this host, which may be a
wildcard. It then exits with 1 if the host has no valid certificate yet.`,
		Example: "  ten certs\n  ten certs alice.notes.example.com --wait\n  ten certs --json | jq .queue",
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) > 0:
				return a.showHost(cmd.Context(), hostName(args[0]), wait, timeout.Std())
			case wait:
				return refused(cmd, errors.New("--wait needs a host: 'ten certs HOST --wait'"))
			default:
				return a.showCertificates(cmd.Context(), all)
			}
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "list every certificate, problem and order")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until HOST has a certificate, or its order has a problem")
	cmd.Flags().Var((*durationFlag)(&timeout), "timeout", "how long to wait, in seconds or as 1m30s")
	alone(withCertsHint(cmd), a.certsSetCommand(), withCertsHint(a.certsRenewCommand()), withCertsHint(a.certsOffCommand()))
	cmd.Annotations["alone"], cmd.Args = "HOST|COMMAND", hostOrNothing
	return cmd
}

// hostOrNothing takes a word without a dot for a mistyped command.
func hostOrNothing(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) == 0 || strings.Contains(args[0], ".") || args[0] == "localhost":
		return between(0, 1)(cmd, args)
	case didYouMean(cmd, args[0]) != "":
		return unknownCommand(cmd, args[0])
	default:
		return fmt.Errorf("%q is neither a host nor a command: 'ten certs' alone lists the certificates", args[0])
	}
}

// withCertsHint removes the usual hint at instances and services. These errors name their own cure.
func withCertsHint(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := run(cmd, args)
		if api.CodeOf(err) == api.CodeNotFound {
			return &hintError{err: err}
		}
		return err
	}
	return cmd
}

// hostName accepts a URL too, as a browser copies it.
func hostName(text string) string {
	if u, err := url.Parse(text); err == nil && u.Host != "" {
		text = u.Hostname()
	}
	return strings.ToLower(strings.TrimSuffix(text, "."))
}

// hostCertificate is what `ten certs HOST --json` prints.
type hostCertificate struct {
	Host        string              `json:"host"`
	Certificate *api.TLSCertificate `json:"certificate,omitempty"`
	Order       *api.TLSOrder       `json:"order,omitempty"` // while the host waits
}

func covers(names []string, host string) bool {
	_, parent, _ := strings.Cut(host, ".")
	return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, host) || strings.EqualFold(name, "*."+parent) })
}

// ofCluster reports whether the cluster's own CA has signed a certificate. An older server names no source.
func ofCluster(c api.TLSCertificate) bool {
	return c.Source == api.CertificateCluster || c.Source == ""
}

// certificateOf chooses as the server does: a valid file, then an ordered certificate. The cluster's own
// counts only for a host that waits for no other.
func (a *app) certificateOf(s *api.TLSStatus, host string) hostCertificate {
	h := hostCertificate{Host: host}
	if i := slices.IndexFunc(s.Queue, func(o api.TLSOrder) bool { return covers(o.Names, host) }); i >= 0 {
		h.Order = &s.Queue[i]
	}
	rank := func(c *api.TLSCertificate) int {
		switch {
		case c == nil:
			return 0
		case ofCluster(*c):
			return 1
		case !a.now().Before(c.NotAfter):
			return 2
		case c.Source == api.CertificateACME:
			return 3
		default:
			return 4
		}
	}
	mayWait := h.Order != nil || s.Missing > len(s.Queue)
	for i := range s.Certificates {
		if c := &s.Certificates[i]; covers(c.Names, host) && rank(c) > rank(h.Certificate) && (!mayWait || !ofCluster(*c)) {
			h.Certificate = c
		}
	}
	return h
}

func (a *app) valid(c *api.TLSCertificate) bool { return c != nil && a.now().Before(c.NotAfter) }

func (a *app) showHost(ctx context.Context, host string, wait bool, timeout time.Duration) error {
	var s *api.TLSStatus
	var h hostCertificate
	unknown := 0
	if !wait {
		timeout = answerTime
	}
	err := a.call(ctx, "asking for the certificate of "+host, timeout, func(ctx context.Context, c *client.Client) error {
		return a.followCertificates(ctx, c, host, func(now *api.TLSStatus) bool {
			s, h = now, a.certificateOf(now, host)
			if wait && h.Order == nil && (h.Certificate == nil || ofCluster(*h.Certificate)) {
				unknown++
				return unknown > unknownLooks
			}
			return !wait || a.valid(h.Certificate) || h.Order == nil || h.Order.Problem != "" || s.AuthorityProblem != ""
		})
	})
	switch {
	case err != nil:
		return err
	case h.Certificate == nil && h.Order == nil:
		return noCertificate(s, host)
	case a.json:
		err = a.printJSON(h)
	default:
		err = a.printHost(s, h)
	}
	if err == nil && !a.valid(h.Certificate) {
		return errUnwell
	}
	return err
}

func noCertificate(s *api.TLSStatus, host string) error {
	why := "only the domain, services, instances and the hosts of routes get one; 'ten routes set' adds a host"
	switch {
	case s.Authority == "":
		why = "the cluster orders none; 'ten certs set --email ADDRESS' begins"
	case s.Missing > len(s.Queue):
		why = fmt.Sprintf("it is unknown here, or waits behind the first %d of %d orders", len(s.Queue), s.Missing)
	}
	return api.Errorf(api.CodeNotFound, "%s has no certificate: %s", host, why)
}

// followCertificates reads the status until done accepts it.
func (a *app) followCertificates(ctx context.Context, c *client.Client, host string, done func(*api.TLSStatus) bool) error {
	ticks, stop := a.tick(time.Second) // a status may list 10,000 certificates
	defer stop()
	for asked := false; ; asked = true {
		s, err := c.TLSStatus(ctx)
		if err == nil && done(s) {
			return nil
		}
		if err == nil {
			select {
			case <-ticks:
				continue
			case <-ctx.Done():
				asked, err = true, ctx.Err()
			}
		}
		if asked && errors.Is(err, context.DeadlineExceeded) {
			return api.Errorf(api.CodeTimeout, "wait for the certificate of %s: the time is up, and the order goes on: 'ten certs %s' shows it", host, cleanText(host))
		}
		return err
	}
}

func (a *app) certsRenewCommand() *cobra.Command {
	var noWait bool
	timeout := api.Duration(certificateTime)
	cmd := &cobra.Command{
		Use: "renew HOST", Short: "Order a host's certificate now, or again", Args: between(1, 1),
		Long: `Orders the certificate that covers a host, and waits for the outcome. The old
certificate serves meanwhile. Renewals need no command: use this one after you
have mended a problem, or to replace a key. Let's Encrypt gives the same names
five certificates a week.`,
		Example: "  ten certs renew notes.alice.example\n  ten certs renew '*.notes.example.com' --no-wait",
		RunE: func(cmd *cobra.Command, args []string) error {
			host := hostName(args[0])
			if noWait {
				order, err := fetchWith(cmd.Context(), a, "ordering", answerTime, (*client.Client).RenewCertificate, host)
				if err != nil {
					return err
				}
				return a.printResult(order, "%s is in the queue; 'ten certs %s' shows the outcome", strings.Join(order.Names, ", "), cleanText(host))
			}
			c, err := fetch(cmd.Context(), a, "ordering the certificate of "+host, timeout.Std(), func(c *client.Client, ctx context.Context) (*api.TLSCertificate, error) {
				return a.renew(ctx, c, host)
			})
			if err != nil {
				return err
			}
			return a.printResult(c, "%s has a new certificate, valid until %s", strings.Join(c.Names, ", "), a.minute(c.NotAfter))
		},
	}
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "return once the order is in the queue")
	cmd.Flags().Var((*durationFlag)(&timeout), "timeout", "how long to wait, in seconds or as 1m30s")
	return cmd
}

// renew returns the new certificate, or the problem of its order. The request clears the former problem.
func (a *app) renew(ctx context.Context, c *client.Client, host string) (fresh *api.TLSCertificate, _ error) {
	before, err := c.TLSStatus(ctx)
	if err != nil {
		return nil, err
	}
	order, err := c.RenewCertificate(ctx, host)
	if err != nil {
		return nil, err
	}
	ordered := func(s *api.TLSStatus) *api.TLSCertificate {
		for i := range s.Certificates {
			if c := &s.Certificates[i]; c.Source == api.CertificateACME && slices.Equal(c.Names, order.Names) {
				return c
			}
		}
		return nil
	}
	old, problem := ordered(before), ""
	err = a.followCertificates(ctx, c, host, func(s *api.TLSStatus) bool {
		if fresh = ordered(s); fresh != nil {
			// Two certificates of one second have the same end. RenewAt is the present while the order is due.
			if old == nil || !fresh.NotAfter.Equal(old.NotAfter) || fresh.Problem == "" && fresh.RenewAt.After(a.now().Add(clockSlack)) {
				return true
			}
			problem = fresh.Problem
		} else if waiting := a.certificateOf(s, order.Names[0]).Order; waiting != nil {
			problem = waiting.Problem
		}
		if s.Authority == "" {
			problem = "the cluster has stopped ordering certificates"
		}
		problem = cmp.Or(problem, s.AuthorityProblem)
		return problem != ""
	})
	if err == nil && problem != "" {
		err = &hintError{err: fmt.Errorf("renew %s: %s", host, problem), hint: "the order stays in the queue: 'ten certs " + cleanText(host) + "' shows it"}
	}
	return fresh, err
}
