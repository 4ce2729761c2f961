package infodb

// Shrink lowers the sizes of db, so that a few small writes merge the tail and outgrow the index.
func (db *DB) Shrink() {
	db.sizes = sizes{chunkSize: 1600, tailSize: 800, tailChunks: 3, spareChunks: 1, maxSearch: 16}
}
