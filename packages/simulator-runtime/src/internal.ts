// Only `@instar/check` imports this module. The checker compares an upgrade with reference objects, which must treat state, arguments and
// errors exactly as the runtime does.
export { createTemporaryFolder, resolveRealPath } from '@instar/disk'
export type { ArgumentsOf } from './contract/contract.js'
export { createJsonSchemaGraph } from './code/json-schema.js'
export { LazyStateEntry, splitSublevelKey } from './build/state-mapping.js'
export type { FacadeCode } from './code/facade.js'
export {
  authorErrorToCallError,
  createOutOfContractError,
  isCallError,
  isDeliberateFailure
} from './code/call-errors.js'
export { createSeededRandom } from './call/context.js'
export { assertHeadersOptionDeclared, normaliseHeaderName, StagedResponseHeaders } from './call/headers.js'
export { Redirect, toRedirectError } from './call/redirect.js'
export { RandomStream, toTestSeed } from './call/random-stream.js'
export { validateWithSchema } from './code/validate.js'
export { ConfigResolver } from './code/config-resolver.js'
export type { SimulationObjectFailure } from './host-types.js'
export { openStateDatabase } from './state/database.js'
export { readMetaRecord } from './state/meta.js'
export { stripKeySpacePrefix, toKeySpacePrefix } from './state/key-spaces.js'
export type { StateAccess } from './state/access.js'
export { type ByteKey, byteKeyToBuffer, mergeLayerEntries, WriteLayer } from './state/write-layer.js'
export { PrefixedStateView, toDecodedStateValue, toPrefixKeyRange } from './state/view.js'
export { mergeExampleConfigs } from './testing/example-config.js'
export {
  areSameContracts,
  computeContractRevisions,
  isStatePreservingVersion,
  type TestVersions
} from './testing/test-plans.js'
export { ConvertingDatabase } from './conversion/converting-database.js'
export { iterateEntryChunks, iterateStoredEntries } from './state/merged-entries.js'
export { encodeNetworkMembers, MembershipSnapshot, placeholderPeerId, type ClassMembers } from './members.js'
export { isUnawaitedCallError, suppressUnhandledCallRejection } from './call/pending-flow-calls.js'
export { assertValidQueuedCall, createContractStub, wrapPeerCallError } from './call/peer-calls.js'
export { mountCollections, nameMissingIndexes, type MountedCollection } from './collections/catalog.js'
export {
  compileCollections,
  computeFingerprints,
  type CollectionType,
  type CollectionTypes
} from './collections/collection-type.js'
export { listIndexDefinitions } from './collections/catalog.js'
export {
  createCollectionViews,
  createUntypedStateView,
  encodeFittingPart,
  type CollectionViews
} from './collections/collection-view.js'
export { listRows, toCollectionPrefix } from './collections/indexes.js'
export { formatKeyBytes } from './collections/ordered-key.js'
export { decodeStoredValue, encodeStoredValue } from './collections/stored-value.js'
export { DeadlineScheduler } from './deadlines.js'
export { createNameMatcher } from './definition/derive/data-names.js'
export { findLossInStoredValue } from './definition/derive/losses.js'
export { inspectValidator } from './definition/derive/shapes/inspect.js'
export { isOptionalShape, listUnionOptions, type ValidatorShape } from './definition/derive/shapes/shape.js'
export { findPathOfLostArrayItem, formatFirstIssue } from './definition/derive/values.js'
