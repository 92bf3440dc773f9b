package server

import (
	"errors"
	"fmt"

	"limpet/cluster"
	"limpet/server/datadir"
)

// errDataWritten means that a client has written to this member while it stopped to join another cluster. The member keeps
// its own cluster.
var errDataWritten = errors.New("this member got data while it was about to join another cluster, and keeps them")

// isUnwritten reports whether no client has ever written to the cluster.
func (s *Server) isUnwritten() bool {
	return s.store.Rev() == 1 && s.node.Rules().Revision() == 1 && s.node.V2().View().Unwritten() && len(s.lessor.Leases()) == 0
}

// onOtherCluster is called if this member does not join the cluster of another member, although its settings say so. It
// tells the operator why.
func (s *Server) onOtherCluster(other *cluster.Description) {
	settings := "--join and --discover"
	switch {
	case s.cfg.InitialCluster != "":
		settings = "the others in --initial-cluster"
	case s.cfg.BootstrapExpect > 1:
		settings = "--bootstrap-expect, " + settings
	}
	data := ", with data,"
	if s.isUnwritten() { // --initial-cluster and --bootstrap-expect do not make a member leave its cluster
		data = ""
	}
	text := fmt.Sprintf("this member is a cluster of its own%s and so does not join the cluster of %s. To keep its data, leave out %s. To give it up and join, stop limpet, move %s away, and start limpet again",
		data, other.Name, settings, s.cfg.DataDir)
	s.warn("cluster of its own", text, "cluster", datadir.FormatID(s.clusterID()), "other", datadir.FormatID(other.Cluster))
}
