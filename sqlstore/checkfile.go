package sqlstore

import (
	"context"
	"errors"
)

// checkEverything checks all pages, rows and records of a file at a position.
func checkEverything(ctx context.Context, c *conn, at position, d depth) error {
	if _, err := sweep(ctx, c, at); err == nil {
		return scanAllRecords(c, at, nil)
	}

	if err := scanAllRows(ctx, c, at, d, nil); err != nil { // first, since it can name a key
		return err
	}
	return checkRecordsAndPages(ctx, c, at)
}

// checkAllButValues is checkEverything, except that it returns the heads of rows with damaged values.
func checkAllButValues(ctx context.Context, c *conn, at position) (heads []*storedRow, err error) {
	if err := scanAllRows(ctx, c, at, headsOnly, nil); err != nil {
		return nil, err
	}
	_, err = walkRows(ctx, c, idRange{0, endOfIDs}, func(r *storedRow, valueErr error) error {
		if valueErr != nil {
			head := r.head()
			head.isMarkedLost = errors.Is(valueErr, errValueLost)
			heads = append(heads, head)
		}
		return nil
	})
	if err == nil {
		err = checkRecordsAndPages(ctx, c, at)
	}
	return heads, err
}

// checkStructure checks all that needs one state of the whole file: the sum of the rows, the records and the pages.
func checkStructure(ctx context.Context, c *conn, at position) error {
	if _, err := sweep(ctx, c, at); err == nil {
		return scanAllRecords(c, at, nil)
	}

	sum := int64(0)
	err := c.scan(ctx, "SELECT id FROM revisions", func(cols []column) error {
		sum += sumOfID(ID(cols[0].Int))
		return nil
	})
	if err != nil {
		return err
	}
	if err := c.checkRowsSum(sum, at); err != nil {
		return err
	}
	return checkRecordsAndPages(ctx, c, at)
}

// checkRecordsAndPages follows each check of the rows.
func checkRecordsAndPages(ctx context.Context, c *conn, at position) error {
	if err := scanAllRecords(c, at, nil); err != nil {
		return err
	}
	return quickCheck(ctx, c)
}
