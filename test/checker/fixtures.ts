// The correct class upgrades among the fixtures of other tests. The list leaves out planted faults, patches that change results, and
// ledger/v2-back.ts, whose reverse transform pauses on purpose in each of its many runs.
import {
  change,
  collection,
  defineClass,
  defineContract,
  defineUpgrade,
  command,
  query,
  type Contract
} from '@instar/simulator-runtime'
import { z } from 'zod'
import alarms from '../fixtures/alarms/v1.js'
import alarmsV2 from '../fixtures/alarms/v2.js'
import branchV2 from '../fixtures/branch-v2.js'
import branch from '../fixtures/branch.js'
import counterByName from '../fixtures/counter-by-name.js'
import counterExtended from '../fixtures/counter-extended.js'
import counter from '../fixtures/counter.js'
import ledger from '../fixtures/ledger/v1.js'
import bookByEntries from '../fixtures/ledger/v2-entries.js'
import bookAsTwin from '../fixtures/ledger/v2-twin.js'
import book from '../fixtures/ledger/v2.js'
import countedBookFromLedger from '../fixtures/ledger/v3-from-1.js'
import countedBook from '../fixtures/ledger/v3.js'
import { classOf, newContractKinds, upgradeOf } from '../fixtures/marks/marks.js'
import relayWithCalls from '../fixtures/relay-with-calls.js'
import relay from '../fixtures/relay.js'
import courierTwin from '../releases/courier-twin.js'
import courier from '../releases/courier.js'
import starter, { Task } from '../../packages/cli/src/skeleton/app.js'
import { copyUpgrade, tallyV1, twinUpgrade } from '../../packages/client/test/tally.js'
import * as twins from '../../packages/simulator-runtime/test/fixtures/twins.js'
import { defineCalls, type CheckUpgradeInit } from '../../packages/check/src/index.js'

const Renamed = z.object({ name: Task.shape.title, done: Task.shape.done })
const renamedStarter = defineUpgrade({
  from: starter,
  to: defineClass(
    defineContract('tasks', {
      save: command(z.tuple([z.int(), Renamed]), z.void()),
      list: query(z.tuple([]), z.array(Renamed))
    }),
    starter.implementation as never,
    { collections: { tasks: collection(z.int(), Renamed) } }
  ),
  changes: [change(Task, Renamed, { renamed: { title: 'name' } })]
})

/** Both versions of the courier throw unless their first argument can be the id of a peer. */
const isPeerId = ([peer]: readonly unknown[]): boolean => /^\w{1,128}$/.test(String(peer))

const first = { contract: 1, format: 1 }
const marks = [
  ...newContractKinds.map(kind => [kind, { contract: 2, format: 2 }] as const),
  ['patch', first] as const,
  ['transform', { contract: 1, format: 2 }] as const
].map(
  ([kind, next]) =>
    [`the marks with the kind ${kind}`, { versions: [classOf(first), upgradeOf(kind, first, next)] }] as const
)

export const fixtures: Readonly<Record<string, Pick<CheckUpgradeInit, 'versions' | 'specifications'>>> = {
  'the starter with a patch and a renamed field': { versions: [starter, starter, renamedStarter] },
  'the alarms': { versions: [alarms, alarmsV2] },
  'the branch': { versions: [branch, branchV2] },
  'the counter with a name': { versions: [counter, counterByName] },
  'the extended counter': { versions: [counter, counterExtended] },
  'the ledger in three versions': { versions: [ledger, book, countedBook] },
  'the ledger entry by entry': { versions: [ledger, bookByEntries] },
  'the ledger as a twin': { versions: [ledger, bookAsTwin] },
  'the ledger that skips a version': { versions: [ledger, countedBookFromLedger] },
  'the relay': { versions: [relay, relayWithCalls] },
  'the courier': {
    versions: [courier, courierTwin],
    specifications: [courier, courierTwin.to].map(({ contract }) =>
      defineCalls<Contract>(contract, { assume: { send: isPeerId, post: isPeerId } })
    )
  },
  'the tally as a twin': { versions: [tallyV1, twinUpgrade] },
  'the tally with a copy': { versions: [tallyV1, copyUpgrade] },
  'the numbers as twins': {
    versions: [twins.v1, twins.v2(), twins.v3],
    specifications: [defineCalls(twins.numbers, { assume: { hang: () => false } })]
  },
  ...Object.fromEntries(marks)
}
