import { defined, InstarError, upgradeAt, type OperatorCommand, phaseWords } from '@instar/core'
import type { Engine } from './engine.js'

/** @throws InstarError BadInput if the version is not on trial or cannot be rolled back */
export function assertCanRollBack({ state }: Engine, version: number): void {
  const { lineage, log, running, versions } = state
  if (state.update.launch.trial?.version === version) return
  const phase = versions.get(version)?.phase
  if (lineage === undefined || version !== running || phase !== 'trial')
    throw new InstarError(
      'BadInput',
      `Version ${version} is not on trial here (${phase === undefined ? 'unknown' : phaseWords(phase)}): only a trial rolls back.`
    )
  if (upgradeAt(log, lineage, version)?.back === 'none')
    throw new InstarError(
      'BadInput',
      `The upgrade to version ${version} cannot be rolled back: publish a version that supersedes it.`
    )
}

/** Passes an operator's command to the core, and waits until it is stored. @throws InstarError UnknownVersion */
export async function operate(engine: Engine, word: OperatorCommand, version: number | undefined): Promise<void> {
  if (version !== undefined) assertKnown(engine, version)
  engine.input({ fact: 'operator', word, ...defined({ version }) })
  await engine.kept()
}

/** @throws InstarError `UnknownVersion` */
export function assertKnown({ state: { log } }: Engine, version: number): void {
  if (version > log.length)
    throw new InstarError('UnknownVersion', `Version ${version} is not known here; the newest is ${log.length}.`)
}
