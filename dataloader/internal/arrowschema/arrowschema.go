// Package arrowschema reads and writes the Arrow schema that PyArrow, pandas and Polars store in a Parquet file. It has
// what Parquet's own types lack: durations, time zones, categories, the size of a list, and extension types. Start with
// Refine and Encode.
//
// The schema is an Arrow IPC message in base64. Source: Schema.fbs and Message.fbs of the Arrow format.
package arrowschema

// Key is the key of the schema in a Parquet file's metadata.
const Key = "ARROW:schema"

// continuation precedes the length of a message, except in files from before Arrow 0.15.
const continuation = "\xff\xff\xff\xff"

// extensionPrefix starts the keys of a field's metadata that define an extension type.
const extensionPrefix = "ARROW:extension:"

// The slots of the FlatBuffers tables. A union takes two slots: one for its type and one for its value.
const (
	messageVersion    = 0
	messageHeaderType = 1
	messageHeader     = 2

	schemaFields = 1

	fieldName       = 0
	fieldNullable   = 1
	fieldTypeID     = 2
	fieldType       = 3
	fieldDictionary = 4
	fieldChildren   = 5
	fieldMetadata   = 6

	pairKey   = 0
	pairValue = 1

	dictionaryID        = 0
	dictionaryIndexType = 1
	dictionaryOrdered   = 2

	intBits          = 0
	intSigned        = 1
	floatPrecision   = 0
	decimalPrecision = 0
	decimalScale     = 1
	decimalBits      = 2
	timeUnit         = 0 // a field of Date, Time, Timestamp and Duration
	timeBits         = 1
	timestampZone    = 1
	fixedSize        = 0 // a field of FixedSizeBinary and FixedSizeList

	maxSlots = 7
)

// The members of the union Type.
const (
	typeNull            = 1
	typeInt             = 2
	typeFloat           = 3
	typeBinary          = 4
	typeString          = 5
	typeBoolean         = 6
	typeDecimal         = 7
	typeDate            = 8
	typeTime            = 9
	typeTimestamp       = 10
	typeList            = 12
	typeStruct          = 13
	typeFixedSizeBinary = 15
	typeFixedSizeList   = 16
	typeMap             = 17
	typeDuration        = 18
)

// Values of other enumerations. A unit of time is its number of decimals divided by 3.
const (
	versionV5       = 4
	headerSchema    = 1
	unitDay         = 0
	unitMillisecond = 1
	unitNanosecond  = 3
)
