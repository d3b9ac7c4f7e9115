import { type Fact, closing, createPeerState, step } from '@instar/core'
import { TrustService } from '@instar/network'
import { openDataDirectory } from '@instar/network/store'
import { pino } from 'pino'
import { readNow, wallMs } from '../clock.js'
import { toEntries } from '../engine/engine.js'
import { ConfigFile } from '../operator/settings/config-file.js'
import { settleConfig } from '../operator/settings/options.js'
import { Journal } from '../storage/journal.js'
import { coreConfig } from './facts.js'

/**
 * Opens the configuration, the store and the journal of a stopped peer, and starts nothing. Returns one line with the running version and
 * the halts that this release of Instar finds there. The old and the new release compare their lines before an update, so the format must
 * never change.
 *
 * @throws InstarError like `createPeer`
 */
export async function summariseData(dataDirectory: string): Promise<string> {
  const config = await settleConfig({ dataDirectory }, undefined)
  await config.save()
  return closing(await openDataDirectory(dataDirectory), async ({ paths, store, audit }) => {
    await ConfigFile.open(paths.serviceConfig)
    const state = createPeerState(coreConfig('', config, false))
    const onFact = (fact: Fact): void => void step(state, { ...fact, now: readNow() })
    const log = pino({ enabled: false })
    const trust = new TrustService({ network: config.network, store, audit, log, now: wallMs, onFact })
    await trust.start()
    const entries = await closing(await Journal.open(paths.journal), async ({ records }) =>
      toEntries(records, () => undefined)
    )
    onFact({ fact: 'start', epoch: 1, entries, found: undefined, bundles: [], others: trust.otherDescriptors() })
    const halts = [...state.halted.keys()].sort((a, b) => a - b)
    return `runs version ${state.running}, halts [${halts.join()}]`
  })
}
