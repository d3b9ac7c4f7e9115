import { type CoreEvent, createPeerState, step } from '@instar/core'
import { useAndClose } from '@instar/formats'
import { TrustService } from '@instar/network'
import { openDataDirectory } from '@instar/network/store'
import { pino } from 'pino'
import { sampleClocks, wallMs } from '../clock.js'
import { toJournalEntries } from '../engine/engine.js'
import { ServiceConfigFile } from '../operator/settings/config-file.js'
import { resolvePeerConfig } from '../operator/settings/options.js'
import { Journal } from '../storage/journal.js'
import { toCoreConfig } from './core-config.js'

/**
 * Returns a one-line summary of a stopped peer: its running version and its halted versions. The function opens the peer's configuration,
 * store and journal, but starts nothing.
 *
 * The line's format must never change. Before an update of Instar, the old and the new release each produce this line, and the two lines
 * are compared.
 *
 * @throws InstarError like `createPeer`
 */
export async function summarisePeerData(dataDirectory: string): Promise<string> {
  const config = await resolvePeerConfig({ dataDirectory }, undefined)
  await config.save()
  return useAndClose(await openDataDirectory(dataDirectory), async ({ paths, store, audit }) => {
    await ServiceConfigFile.open(paths.serviceConfig)
    const state = createPeerState(toCoreConfig('', config, false))
    const onFact = (fact: CoreEvent): void => void step(state, { ...fact, now: sampleClocks() })
    const log = pino({ enabled: false })
    const trust = new TrustService({ network: config.network, store, audit, log, now: wallMs, onFact })
    await trust.start()
    const entries = await useAndClose(await Journal.open(paths.journal), async ({ records }) =>
      toJournalEntries(records, () => undefined)
    )
    onFact({ fact: 'start', epoch: 1, entries, found: undefined, bundles: [], others: trust.otherDescriptors() })
    const halts = [...state.halted.keys()].sort((a, b) => a - b)
    return `runs version ${state.running}, halts [${halts.join()}]`
  })
}
