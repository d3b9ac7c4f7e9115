// The public API for authors. Every bundle contains a copy, so this code must be small, free of side effects, and free of Node-only
// imports. It does not import the index of `@instar/formats`, because that would double the time of each bundle build.
export {
  command,
  defineContract,
  flow,
  query,
  type AnyPeer,
  type AnyPeerOf,
  type ArgumentsSchema,
  type AtomicOf,
  type CommandsOf,
  type Contract,
  type DeclaredCall,
  type DelegateOf,
  type Method,
  type MethodKind,
  type ObjectOf,
  type QueriesOf,
  type ResultSchema,
  type SendsOf,
  type StubOf,
  type TimersOf
} from './contract/contract.js'
export type { ClientOf, Watchable, WatchEvent, WatchOptions } from './contract/watch.js'
export {
  del,
  get,
  json,
  patch,
  post,
  put,
  type PathNames,
  type Route,
  type RouteArgument,
  type RouteOptions,
  type RouteWithBody,
  type RouteWithoutBody
} from './contract/route.js'
export type { HttpRoute, HttpVerb, Query } from './contract/route-url.js'
export type { GrpcDefinition, GrpcMethod, GrpcSide, GrpcStatus, ProtoField, ProtoType } from './contract/grpc.js'
export { Disallowed, Failed, GrpcFailed, HttpFailed } from './definition/call-refusal.js'
export {
  change,
  type Change,
  type CollectionChange,
  type CollectionChanges,
  type CollectionChangeStates,
  type Convert,
  type FieldChange,
  type LookupsOf,
  type MethodsByHand,
  type StoredTypes,
  type ValueChange
} from './definition/change.js'
export {
  collection,
  type Collection,
  type CollectionDefinition,
  type CollectionDefinitions,
  type CollectionIndex,
  type CollectionKey,
  type CollectionRange,
  type CollectionRanges,
  type CollectionsOf,
  type IndexInit,
  type KeyPart,
  type NoCollections,
  type ReadOnlyCollection,
  type ReadOnlyCollectionsOf,
  type WriteOnlyCollectionsOf
} from './definition/collection.js'
export { revision } from './definition/revision.js'
export type { ConfigOptions, ConfigValues } from './definition/config.js'
export type { Member, ObjectContext, SimulationContext } from './definition/context.js'
export {
  defineClass,
  type ClassDefinition,
  type ClassOptions,
  type ClassRelations,
  type Initialize,
  type MemberOptions,
  type ReadEntry
} from './definition/define-class.js'
export { defineProgram, migrate, type Migration } from './definition/define-program.js'
export type { ProcessOptions, ProgramDefinition, ProgramOptions } from './definition/program-options.js'
export { translate, type SharedRoutes, type Translators } from './definition/translate.js'
export {
  defineUpgrade,
  type DerivedUpgradeInit,
  type Transform,
  type TransformStates,
  type UpgradeDefinition,
  type UpgradeInit,
  type VerifiedStates,
  type Verify
} from './definition/define-upgrade.js'
export type {
  ReverseDefinition,
  ReverseEntries,
  ReverseEntry,
  ReverseEntryStates,
  ReverseInit,
  ReverseStates,
  ReverseTransform
} from './definition/reverse.js'
export type {
  Disallow,
  DirectInit,
  InterceptorInit,
  ShadowedInit,
  SimulationClass,
  SimulationDefinition,
  SimulationInit
} from './definition/simulation.js'
export { timerCaller, type TimerOptions } from './definition/timer.js'
export type { HealthDefinition, HealthInit } from './definition/health.js'
export type { EntriesTransform, EntryTransform, EntryTransformStates } from './definition/entries.js'
export {
  callsOf,
  opaque,
  type CallsOf,
  type CommandNames,
  type EquivalentCall,
  type ShadowAnswer,
  type Shadowed,
  type ShadowsOf
} from './definition/shadow.js'
export type {
  MappedEntry,
  Mapping,
  MappingReads,
  MappingStates,
  MappingWrites,
  TwinClass,
  TwinInit,
  TwinSideInit
} from './definition/twin.js'
export type {
  BatchOperation,
  Encoding,
  EncodingOptions,
  RangeOptions,
  ReadOnlyStateView,
  StateIterator,
  StateView
} from './definition/state-view.js'
