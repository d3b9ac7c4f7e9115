export { withReleaseFolder } from './archive.js'
export { addAssetsToBundle, mayHaveAssets, type AddAssetsToBundleInit } from './assets.js'
export {
  buildBundle,
  createModuleBundle,
  formatBuildErrorExcerpts,
  listMissingImports,
  type BuiltBundle
} from './build-bundle.js'
export { buildScheduleBundle, toScheduleEntryName } from './build-schedule.js'
export { buildSpecification } from './build-specification.js'
export { loadBundleManifest, readBundle, verifyBundle, writeBundle, type Bundle } from './bundle-files.js'
export { compareCollections, diffIndexes, type CollectionsSummary } from './collection-facts.js'
export { compareContracts, diffContracts, type ContractSummary } from './contract-facts.js'
export {
  draftUpgradeFile,
  type DraftedUpgradeFile,
  type DraftSources,
  type DraftUpgradeFileInit
} from './draft/draft-upgrade-file.js'
export { inspectModule, prepareModuleInspection, type PreparedModuleInspection } from './inspect-module.js'
export { computeNativeSha256, hashFile } from './file-hashes.js'
export type { DeclaredCallSummary, ModuleMetadata } from './module-metadata.js'
export type { ProgramMetadata } from './program-metadata.js'
export { isEnvironmentFile, readProgramFiles, writeProgramFiles, type ProgramFiles } from './program-files.js'
export {
  compareBundleValidators,
  type ComparedBundles,
  type ValidatorComparison
} from './validators/compare-bundles.js'
export type { ValidatorDifference } from './validators/compare-details.js'
