package operator

import (
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
)

// outputField returns the column for an output of an imported model.
func outputField(port model.Port) dataloader.Field {
	f := dataloader.Field{Name: port.Name, Quantity: true}
	switch datatype := port.Datatype; {
	case datatype == model.DatatypeText:
		f.Storage, f.Quantity = dataloader.StoreText, false
	case datatype == "BOOL":
		f.Storage, f.Quantity = dataloader.StoreBoolean, false
	case datatype == "FP64":
		f.Storage = dataloader.StoreNumber
	case strings.Contains(datatype, "INT"):
		f.Storage = dataloader.StoreInteger
	default:
		f.Storage = dataloader.StoreSingle
	}
	return dataloader.ListField(f, len(port.Shape))
}
