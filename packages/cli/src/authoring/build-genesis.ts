import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { noServiceClassName } from '@instar/core'
import {
  appendVersion,
  type ClassUpgrade,
  defaultRuntimeRequirement,
  type Descriptor,
  encodeBundleManifest,
  InstarError,
  joinReleaseNotes,
  listProcessBundles,
  omitUndefined,
  type SourceCommit,
  type Token,
  withMinimumInstarVersion
} from '@instar/formats'
import { createFirstPeerIdentity, storeProgramFiles, writeGenesisSeed } from '@instar/node/control'
import {
  assertCalledContractsAreServed,
  assertMigrationStepOrder,
  assertUsesOnlySupportedFeatures,
  createUnknownContractError,
  hashContract,
  type BuiltClass
} from '@instar/planner'
import type { NewKeyProtection } from '@instar/signer/internal'
import { admissionLedgerFile, signAndRecordCertificate } from '../trust/keystore.js'
import { assertNoSecrets } from './build-program.js'
import { diffManifests, type ProgramFileChanges } from './file-changes.js'

export interface GenesisInit {
  readonly modules: ReadonlyArray<{ readonly name: string | undefined; readonly module: BuiltClass }>
  readonly public?: readonly string[]
  readonly title: string
  readonly durability: 'os' | 'disk'
  readonly nowMs: number
  readonly source?: SourceCommit | undefined
  readonly token?: Token | undefined
  /** Whether the first peer is a member without a service. */
  readonly isWithoutService?: boolean
  readonly private?: boolean
}

export interface BuiltGenesis {
  readonly classes: readonly string[]
  readonly hasPrograms: boolean
  readonly files: readonly ProgramFileChanges[]
  readonly hints: readonly string[]
  /** Creates the keys, the trust documents, and the data directory of the first peer with its certificate. Returns the network id. */
  readonly write: (dataDirectory: string, keysDirectory: string, protection: NewKeyProtection) => Promise<string>
}

type GenesisClass = BuiltClass & Pick<ClassUpgrade, 'calls'>

/**
 * Validates the classes of a new network's version 1, and prepares its descriptor. No files are written until the caller runs the returned
 * `write` function.
 */
export function buildGenesis(init: GenesisInit): BuiltGenesis {
  const classes: GenesisClass[] = []
  for (const { name, module } of init.modules) {
    const { facts, builtProgram, source: entry } = module
    if (facts.kind !== 'class')
      throw new InstarError('BadInput', `${entry} defines an upgrade, but version 1 needs a class (defineClass).`)
    if (name !== undefined && name !== facts.newClass)
      throw new InstarError('BadInput', `${entry} defines the class ${facts.newClass}, not ${name}.`)
    if (facts.simulations !== undefined)
      throw new InstarError(
        'BadInput',
        `${entry} replaces simulation objects, but version 1 has none: remove \`simulations\`.`
      )
    const calls = facts.calls?.map(call => {
      const isKnown = init.modules.some(
        each => hashContract(each.module.facts.contract) === hashContract(call.contract)
      )
      if (!isKnown || (call.version ?? 1) !== 1) throw createUnknownContractError(entry, call)
      return { className: call.contract.name, version: 1 }
    })
    assertUsesOnlySupportedFeatures(entry, { ...facts, program: builtProgram?.program, back: 'none' })
    assertNoSecrets(builtProgram, init.public)
    assertMigrationStepOrder(builtProgram?.steps ?? {})
    classes.push({ ...module, calls })
  }
  const descriptor = (network: string): Descriptor =>
    withMinimumInstarVersion({
      format: 1,
      network,
      version: 1,
      previous: network,
      title: init.title,
      notes: joinReleaseNotes('', init.source),
      createdAt: new Date(init.nowMs).toISOString(),
      runtime: defaultRuntimeRequirement,
      supersedes: [],
      ...collectGenesisSteps(classes),
      classes: classes.map(each => buildGenesisClassUpgrade(each, init))
    })
  // The network has no id yet, so use a placeholder. This check does not depend on the id.
  assertCalledContractsAreServed(appendVersion([], descriptor('0'.repeat(64))), [])
  return {
    classes: classes.map(each => each.facts.newClass),
    hasPrograms: classes.some(each => each.builtProgram !== undefined),
    files: classes.flatMap(listProgramFiles),
    hints: classes.flatMap(each => each.hints),
    async write(dataDirectory, keysDirectory, protection) {
      const { createKeystore, createNetwork, openAdmissionLedger } = await import('@instar/signer/internal')
      const { withReleaseFolder } = await import('@instar/bundler')
      // Create the data directory before the keys. Keys are never overwritten, so a failure after writing them would make a retry
      // impossible.
      await mkdir(dataDirectory, { recursive: true, mode: 0o700 })
      for (const files of classes.flatMap(each => each.builtProgram?.bundles ?? []))
        await withReleaseFolder(files.source, folder => storeProgramFiles(dataDirectory, { ...files, folder }))
      const keystore = await createKeystore(keysDirectory, protection)
      const { nowMs } = init
      const peer = await createFirstPeerIdentity(dataDirectory)
      const isPrivate = init.private === true
      const created = await createNetwork({
        keystore,
        descriptor,
        nowMs,
        token: init.token,
        support: [peer],
        isPrivate
      })
      const { network } = created
      const keys = {
        signers: keystore.keysFor('admission'),
        ledger: openAdmissionLedger(join(keysDirectory, admissionLedgerFile))
      }
      const certificates = new Map<string, Uint8Array>()
      for (const className of init.isWithoutService === true
        ? [noServiceClassName]
        : classes.map(each => each.facts.newClass)) {
        const fields = { network, peer, class: className, nowMs, lifeMs: Infinity }
        certificates.set(className, (await signAndRecordCertificate(fields, keys)).bytes)
      }
      await writeGenesisSeed(dataDirectory, {
        network,
        name: init.title,
        documents: Object.values(created.documents),
        descriptor: created.descriptor,
        bundles: classes.map(({ built }) => ({
          id: built.bundle,
          manifest: encodeBundleManifest(built.manifest),
          files: built.files
        })),
        certificates
      })
      return network
    }
  }
}

function collectGenesisSteps(classes: readonly GenesisClass[]): Pick<Descriptor, 'steps'> {
  const steps = classes
    .map(({ facts, builtProgram }) => ({
      className: facts.newClass,
      files: builtProgram?.steps ?? {},
      gone: [],
      accepted: [],
      had: {}
    }))
    .filter(each => Object.keys(each.files).length > 0)
  return steps.length === 0 ? {} : { steps }
}

function listProgramFiles({ facts, builtProgram }: GenesisClass): ProgramFileChanges[] {
  return listProcessBundles(builtProgram?.program).flatMap(({ bundle: id, ...of }) => {
    const manifest = builtProgram?.bundles.find(each => each.bundle === id)?.manifest
    return manifest === undefined ? [] : { className: facts.newClass, ...of, ...diffManifests(undefined, manifest) }
  })
}

function buildGenesisClassUpgrade(
  { built, builtProgram, facts, calls }: GenesisClass,
  init: GenesisInit
): ClassUpgrade {
  const { newClass, state, config, uses } = facts
  const collections = facts.collections?.hash
  const contract = hashContract(facts.contract)
  return {
    newClass,
    bundle: built.bundle,
    entry: built.entry,
    compatible: false,
    transform: 'none',
    state,
    ...omitUndefined({
      contract,
      collections,
      topics: facts.contract.topics,
      calls,
      uses,
      program: builtProgram?.program,
      needs: config && { config }
    }),
    durability: init.durability,
    back: 'none',
    // Version 1 needs no schedule, but the descriptor format requires these fields.
    schedule: { strategy: { type: 'eager' }, deadline: new Date(init.nowMs).toISOString(), deadlineSpreadMs: 0 },
    probationMs: 0,
    stableMs: 0,
    retirement: { quietMs: 0 }
  }
}
