// The functions and types for authors' tests and specification files. They are never part of a bundle.
export {
  defineSpecification,
  type ArgumentsArbitrary,
  type Lens,
  type Specification,
  type SpecificationInit,
  type SpecifiedArguments,
  type SpecifiedAssumptions,
  type SpecifiedCall,
  type SpecifiedRefusals,
  type SpecifiedShadows
} from './specification.js'
export { defineCalls, type CallsInit, type CallsSpecification } from './calls-specification.js'
export { checkUpgrade, type CheckBudget, type CheckUpgradeInit } from './check-upgrade.js'
export { describeGaps, type CheckGap } from './coverage/gaps.js'
export type { FlawKind } from './violation.js'
export {
  assertPassed,
  describeExtent,
  describeReport,
  type CheckCounts,
  type CheckFailure,
  type CheckReport
} from './report.js'
export {
  defineNetwork,
  type ClientCall,
  type NetworkClient,
  type NetworkHistory,
  type NetworkInit,
  type NetworkSpecification,
  type RestingNode
} from './network-specification.js'
export { checkRelease, type ReleaseUnderCheck } from './release/check-release.js'
export type { ReleaseFault, ReleaseVerdict } from './release/release-checker.js'
export { sampleStoredData, type StoredSamples } from './stored-samples.js'
export { checkTopics, describeCheckedTopics, type CheckTopicsInit } from './topics/check-topics.js'
export type { TopicCheckOptions, TopicsVerdict } from './topics/topic-checker.js'
