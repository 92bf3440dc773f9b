package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"limpet/test/testbed/sim"
)

const whelkDefinition = `{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition",` +
	`"spec":{"group":"sea.example","scope":"Namespaced","names":{"plural":"whelks","singular":"whelk"}}}`

// putObject writes an object of Kubernetes with some data.
func (m *pastMember) putObject(key, kind, data string) {
	m.Helper()
	const format = `{"apiVersion":"v1","kind":%q,"metadata":{"uid":%q},"data":{"a":%q}}`
	putKey(m.T, m.client, key, fmt.Sprintf(format, kind, key, data))
}

func TestHistoryCommandsTakeObjectNames(t *testing.T) {
	for _, root := range []string{"/registry/", "/site/"} {
		t.Run(root, func(t *testing.T) {
			cleanEnv(t)
			m := startPastMember(t, sim.TempDir(t), "", "")
			defer m.stop()
			for _, name := range []string{"kube-system", "shop"} { // revisions 2 and 3
				m.putObject(root+"namespaces/"+name, "Namespace", "")
			}
			m.putObject(root+"configmaps/shop/pos", "ConfigMap", "1")
			m.putObject(root+"configmaps/shop/pos", "ConfigMap", "2")
			m.putObject(root+"configmaps/shop/pos2", "ConfigMap", "1")
			m.putObject(root+"deployments/default/pos", "Deployment", "1")
			m.putObject(root+"sea.example/whelks/shop/w", "Whelk", "1") // revision 8
			definitions := root + "apiextensions.k8s.io/customresourcedefinitions/"
			putKey(t, m.client, definitions+"whelks.sea.example", whelkDefinition)

			m.want("history configmap/pos -n shop", ",4 create,5 put,")
			m.want("history deployment/pos", ",7 create,")
			m.want("history whelk/w --namespace shop", ",8 create,")
			m.want("history ns/shop", ",3 create,")
			m.want("history cm/pos", "error: "+root+"configmaps/default/pos has never existed")
			m.want("history config/pos", "error: config/pos has never existed")

			const summary = "1 added, 0 removed, 0 changed from revision 3 to 9\n"
			m.want("diff 3 now cm/pos -n shop", "+ "+root+"configmaps/shop/pos  … bytes\n"+summary)
			m.want("diff 3 now deploy/pos", "+ "+root+"deployments/default/pos  … bytes\n"+summary)
			m.want("diff 3 now config/pos", "0 added, 0 removed, 0 changed …")

			m.write(root + "configmaps/shop/pos")
			restores := "this would restore " + root + "configmaps/shop/pos to its value from revision "
			m.want("undelete cm/pos -n shop --dry-run", restores+"5 …")
			m.want("undelete cm/pos@4 -n shop --dry-run", restores+"4 …")

			for _, command := range []string{"history", "diff 3 now", "undelete"} {
				m.want(command+" crab/pos -n shop", "error: the kind of crab/pos is not known…")
				m.want(command+" pos -n shop", "error: --namespace needs KIND/NAME…")
				m.want(command+" cm/pos -n Shop", "error: …the name of a namespace…")
			}
			m.want("diff 3 now -n shop", "error: --namespace needs KIND/NAME…")
			m.want("history cm/pos -n shop --prefix", "error: --namespace needs KIND/NAME…")
		})
	}
}

// TestKeyThatLooksLikeAnObjectStaysAKey has a plain key and an object with the same name.
func TestKeyThatLooksLikeAnObjectStaysAKey(t *testing.T) {
	cleanEnv(t)
	place, shown := sim.TempDir(t), mustRun(t, "backup", "key")
	t.Setenv("LIMPET_RECOVERY_KEY", shown)
	m := startPastMember(t, sim.TempDir(t), place, regexp.MustCompile(`age1\w+`).FindString(shown))
	defer m.stop()
	m.putObject("/registry/namespaces/kube-system", "Namespace", "")
	m.putObject("/registry/secrets/default/db", "Secret", "1")
	m.write("secrets/db=1 secrets/db2=1 secrets/db other=1") // revisions 4 to 7

	check := func() {
		t.Helper()
		m.want("history secrets/db", ",4 create,6 delete,…")
		m.want("history secrets/db -n default", ",3 create,…")
		m.want("diff 2 5 secrets/db", "+ secrets/db  1 bytes\n+ secrets/db2  1 bytes\n2 added…")
		m.want("undelete secrets/db --dry-run", "this would restore secrets/db to its value from revision 4 …")
	}
	check()
	m.awaitShipped()
	m.compact(7) // now only the backup has the key
	check()

	for name, want := range map[string]string{"secrets/db": `"secrets/db"`, "secret/db": `/secrets/default/db"`} {
		got := mustRun(t, "history", name, "--output", "json", "--place", place, "--endpoints", m.at)
		if !strings.Contains(got, want) {
			t.Errorf("%s with --place: got %s, want %s", name, got, want)
		}
	}

	t.Setenv("LIMPET_RECOVERY_KEY", "") // now the backup cannot be read
	m.want("undelete secrets/db --force", "…error: secrets/db may be a plain key in the backup…add -n default")
	m.want("history secrets/db", ",3 create,…")
}
