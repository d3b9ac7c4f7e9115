import type { CheckUpgradeInit } from '@instar/check'
import type { SimulationDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import fileAccessSpecification from '../src/file-access/v2.specification.js'
import {
  colorSetV2,
  colorSetV2Interceptor,
  colorSetV2Shadowed,
  colorSetV2Twin,
  colorSetV3,
  colorSetV3Shadowed,
  colorSetV3Twin,
  colorSetV4,
  fileAccessV2,
  fileAccessV2Twin,
  filePermissionsV1,
  intSetV1,
  keyValueV1,
  keyValueV2,
  keyValueV2Shadowed,
  keyValueV3,
  keyValueV4
} from '../src/index.js'
import colorSetSpecification from '../src/int-set/v2-twin.specification.js'
import directColorSetSpecification from '../src/int-set/v2.specification.js'
import countingTwinSpecification from '../src/int-set/v3-twin.specification.js'
import countingSpecification from '../src/int-set/v3.specification.js'
import keyValueV2Specification from '../src/key-value/v2.specification.js'
import keyValueV3Specification from '../src/key-value/v3.specification.js'
import keyValueV4Specification from '../src/key-value/v4.specification.js'
import boardUpgrade from '../src/board/add-columns.js'
import board from '../src/board/v1/app.js'
import boardCalls from '../src/board/v1/app.specification.js'
import largeRooms from '../src/chat/service/large-rooms.js'
import limitedRooms from '../src/chat/service/limited-rooms.js'
import rooms from '../src/chat/service/rooms.js'
import threads from '../src/chat/service/threads.js'
import threadsSpecification from '../src/chat/service/threads.specification.js'
import counterWithHistory from '../src/counter/counter-with-history.js'
import counterSpecification from '../src/counter/counter-with-history.specification.js'
import counter from '../src/counter/counter.js'
import renameTitle from '../src/tracker/rename-title.js'
import splitName from '../src/tracker/split-name.js'
import trackerV1 from '../src/tracker/v1.js'
import trackerCalls from '../src/tracker/v1.specification.js'
import trackerV2 from '../src/tracker/v2.js'

type Checked = Pick<CheckUpgradeInit, 'versions' | 'specifications'>

/** The correct upgrades among the examples that run on one node, each with its specifications. */
export const examples: Readonly<Record<string, Checked>> = {
  'example A as twins': {
    versions: [intSetV1, colorSetV2Twin, colorSetV3Twin],
    specifications: [colorSetSpecification, countingTwinSpecification]
  },
  'example A in the shadowed model': {
    versions: [intSetV1, colorSetV2Shadowed, colorSetV3Shadowed],
    specifications: [colorSetSpecification, countingSpecification]
  },
  'example A in the interceptor model': {
    versions: [intSetV1, colorSetV2Interceptor],
    specifications: [colorSetSpecification]
  },
  'example A in the direct model, with a patch': {
    versions: [intSetV1, colorSetV2, colorSetV3, colorSetV4],
    specifications: [directColorSetSpecification, countingSpecification]
  },
  'example B as a twin': { versions: [filePermissionsV1, fileAccessV2Twin], specifications: [fileAccessSpecification] },
  'example B in the shadowed model': {
    versions: [filePermissionsV1, fileAccessV2],
    specifications: [fileAccessSpecification]
  },
  'the key-value store, all four versions as twins': {
    versions: [keyValueV1, keyValueV2, keyValueV3, keyValueV4],
    specifications: [keyValueV2Specification, keyValueV3Specification, keyValueV4Specification]
  },
  'its second version in the shadowed model': {
    versions: [keyValueV1, keyValueV2Shadowed],
    specifications: [keyValueV2Specification]
  },
  'the tracker, with an extension and two derived upgrades': {
    versions: [trackerV1, trackerV2, renameTitle, splitName],
    specifications: [trackerCalls]
  },
  'the board': { versions: [board, boardUpgrade], specifications: [boardCalls] },
  'the chat with a patch': { versions: [rooms, limitedRooms] },
  'the chat with a migration': { versions: [rooms, largeRooms] },
  'the chat with threads': { versions: [rooms, threads], specifications: [threadsSpecification] },
  'the counter': { versions: [counter, counterWithHistory], specifications: [counterSpecification] }
}

/** Returns a broken upgrade, in which one shadow method does nothing. */
function without(upgrade: UpgradeDefinition, side: 'past' | 'future', shadow: string): UpgradeDefinition {
  const simulation = upgrade[side] as SimulationDefinition
  const implementation = class extends (simulation.implementation as new (ctx: object) => object) {}
  Object.defineProperty(implementation.prototype, shadow, { value: () => [] })
  return { ...upgrade, [side]: { ...simulation, implementation: implementation as never } }
}

/** Mistakes in the key-value store. `transcript` matches the report, and the search with `seed` finds the mistake. */
export const faultyExamples: Readonly<
  Record<string, Checked & { readonly transcript: RegExp; readonly seed: number }>
> = {
  'version 2 misses a write of version 1': {
    versions: [keyValueV1, without(keyValueV2, 'future', '$put')],
    specifications: [keyValueV2Specification],
    transcript: /v1\.put/,
    seed: 4
  },
  'expired values are swept at one version only': {
    versions: [keyValueV2.to, without(keyValueV3, 'past', '$sweep')],
    specifications: [keyValueV3Specification],
    transcript: /sweep/,
    seed: 4
  },
  'a conflict is resolved at one version only': {
    versions: [keyValueV3.to, without(keyValueV4, 'future', '$resolve')],
    specifications: [keyValueV4Specification],
    transcript: /resolve/,
    seed: 4
  }
}
