package site

import "strings"

// ServiceOf returns SERVICE.NAMESPACE.svc for the address of a pod in Kubernetes' DNS, such as
// limpet-0.limpet.shop.svc.cluster.local:2380. It returns "" for any other address.
func ServiceOf(address string) string {
	host, _, _ := strings.Cut(address, ":")
	labels := strings.Split(host, ".")
	if len(labels) < 4 || labels[3] != "svc" {
		return ""
	}
	return strings.Join(labels[1:4], ".")
}
