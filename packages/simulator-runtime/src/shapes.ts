// The shapes of validators and their links, with which the build compares two contracts. Authors do not use this entry point.
export { compileCollections, type CollectionType } from './collections/collection-type.js'
export type { IndexDefinition } from './collections/indexes.js'
export { compileInPlaceCode } from './conversion/layout.js'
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
  listUnionOptions,
  mergeConstraints,
  normalisationDescription,
  type ShapeOfKind,
  type ValidatorShape
} from './definition/derive/shapes/shape.js'
export { listUnconvertedParts } from './definition/derive/unconverted.js'
export { findPathOfLostValue, formatFirstIssue } from './definition/derive/values.js'
