// The shapes of validators and their links, with which the build compares two contracts. Authors do not use this entry point.
export { countAmbientReads, observeAmbientInputs, trapAmbientInputs } from './ambient/ambient-inputs.js'
export { compileCollections, type CollectionType } from './collections/collection-type.js'
export { listDefaults } from './collections/defaults.js'
export { hasNewNormalisation } from './collections/normalisations.js'
export { formatIndexPaths, type IndexDefinition } from './collections/indexes.js'
export { createJsonSchemaGraph } from './code/json-schema.js'
export { compileInPlaceCode, listExcess } from './conversion/layout.js'
export { observeConverter } from './conversion/purity.js'
export type { CollectionPair } from './definition/derive/collections.js'
export { formatTypePath, type TopLevelTypePair } from './definition/derive/differences.js'
export { listLinksRecursively, ShapeLinker, type ShapeLink } from './definition/derive/link.js'
export { listTopLevelTypes, pairContractMethods } from './definition/derive/methods.js'
export { listRequiredKeys, mayBeAbsent } from './definition/derive/shapes/absence.js'
export { inspectContract, inspectValidator } from './definition/derive/shapes/inspect.js'
export {
  customConditionDescription,
  expandUnion,
  isNullishShape,
  isOptionalShape,
  listShapesRecursively,
  listUnionOptions,
  mapNestedShapes,
  mergeConstraints,
  normalisationDescription,
  parseLiteral,
  type ShapeOfKind,
  type ValidatorShape
} from './definition/derive/shapes/shape.js'
export { listUnconvertedParts } from './definition/derive/unconverted.js'
export { findPathOfLostValue, formatFirstIssue } from './definition/derive/values.js'
