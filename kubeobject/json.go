package kubeobject

import (
	"encoding/json"
	"errors"
)

// JSON returns the object that a kube-apiserver has stored as compact JSON. So far it only decodes the type.
func JSON(value []byte) (text []byte, complete bool, err error) {
	o := Read(value)
	if o == nil || o.Encrypted != "" {
		return nil, false, errors.New("not a Kubernetes object")
	}
	text, err = json.Marshal(map[string]string{"apiVersion": o.APIVersion, "kind": o.Kind})
	return text, false, err
}
