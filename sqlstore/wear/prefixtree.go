package wear

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
)

// namedShare is the part of a prefix's bytes from which a longer prefix is the better explanation. Each of three equal
// subdirectories clearly has it, and each of four clearly has not. So chance does not decide.
const namedShare = 0.29

// prefixNode is a prefix in the tree of all counted prefixes.
type prefixNode struct {
	name     prefixName
	own      load // what is counted under this very prefix
	total    load // with all longer prefixes
	children []*prefixNode
}

// tree returns the root of the prefixes. Its name is empty.
func (t prefixTable) tree() *prefixNode {
	root := new(prefixNode)
	nodes := map[prefixName]*prefixNode{{}: root}
	for name, l := range t {
		node := root
		node.total = node.total.plus(l)
		for depth := 1; depth <= int(name.depth); depth++ {
			prefix := prefixAt(name.bytes(), depth)
			if nodes[prefix] == nil {
				nodes[prefix] = &prefixNode{name: prefix}
				node.children = append(node.children, nodes[prefix])
			}
			node = nodes[prefix]
			node.total = node.total.plus(l)
		}
		node.own = l
	}
	return root
}

// rowChooser chooses the prefixes that a report names. Each write is in at most one row.
type rowChooser struct {
	cost    func(load) float64 // the bytes that a load causes; it must be linear
	mayRead func(prefix []byte) bool
	rows    []prefixLoad
}

// hidesAdvice reports whether a longer prefix has its own cause and remedy, as the resources of Kubernetes have.
func hidesAdvice(prefix []byte) bool {
	for _, a := range advice {
		if len(a.prefix) > len(prefix) && strings.HasPrefix(a.prefix, string(prefix)) {
			return true
		}
	}
	return false
}

// add adds the rows for the keys below n. A child gets rows of its own only if it has namedShare of what is left of
// n. The rest is the row of n. So ten equal subdirectories share a row, and a busy one among them is named.
//
// rival is the cost of the largest competitor that n exceeds; 0 if n is not the largest. The first row below n also
// exceeds it. Otherwise a split would hand the top row to a prefix that explains less than n.
func (c *rowChooser) add(n *prefixNode, rival float64) {
	slices.SortFunc(n.children, func(a, b *prefixNode) int {
		return cmp.Or(cmp.Compare(c.cost(b.total), c.cost(a.total)), bytes.Compare(a.name.bytes(), b.name.bytes()))
	})
	isNamed := n.name.size > 0 && c.mayRead(n.name.bytes())
	splitsAll := !isNamed || hidesAdvice(n.name.bytes())

	rest, left := n.own, c.cost(n.total)
	for i, child := range n.children {
		cost := c.cost(child.total)
		switch {
		case splitsAll && i == 0 && len(n.children) > 1:
			c.add(child, max(rival, c.cost(n.children[1].total)))
		case splitsAll:
			c.add(child, rival)
		case cost >= namedShare*left && cost > rival:
			left -= cost
			if cost > left {
				rival = max(rival, left)
			}
			c.add(child, rival)
		default:
			rest = rest.plus(child.total)
			continue
		}
		rival = 0
	}

	if isNamed && rest.writes > 0 {
		c.rows = append(c.rows, prefixLoad{n.name, rest})
	}
}
