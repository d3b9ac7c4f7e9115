import { isDeepStrictEqual } from 'node:util'
import type { JsonObject } from '../../metadata/canonical.js'
import { readHalt, type HaltOrder } from '../../metadata/halt.js'
import { haltsOf } from '../../trust/halts.js'
import type { TrustState } from '../../trust/state.js'
import type { HaltChange } from '../kinds/halt.js'
import { titleOf } from './title.js'
import { missingBaseWarning } from './missing-base.js'

/** Describes the halt and resume orders that a proposed halt document adds, keeps and drops. */
export function describeHalt(trusted: TrustState, _change: HaltChange, body: JsonObject): readonly string[] {
  const [before, { orders: after }] = [haltsOf(trusted), readHalt(body)]
  const same = [...after.values()].filter(each => isDeepStrictEqual(each, before.get(each.version)))
  const changed = [...after.values()].filter(each => !same.includes(each))
  const gone = [...before.values()].filter(each => !after.has(each.version))
  return [
    ...missingBaseWarning(trusted, 'halt', 'halts'),
    ...(changed.length + gone.length === 0 ? ['renews the halt document: its orders stay the same'] : []),
    ...changed.flatMap(each => describeOrder(trusted, each)),
    ...same.map(each => `keeps: version ${each.version} ${pastTense[each.order]} (${each.reason})`),
    ...gone.map(each => `leaves out because the document is full: version ${each.version} was ${pastTense[each.order]}`)
  ]
}

const pastTense = { halt: 'halted', resume: 'resumed' }

function describeOrder(trusted: TrustState, { version, order, unload, reason, at }: HaltOrder): readonly string[] {
  const title = titleOf(trusted, trusted.named.run[version - 1]?.hash)
  return [
    `${order}s version ${version}${title}`,
    ...(order === 'resume'
      ? [
          '  peers may introduce it and upgrade to it again',
          '  no replay and no single failing route stops it any more'
        ]
      : [
          '  peers do not introduce it or upgrade to it; peers on trial roll back',
          unload
            ? '  its simulation objects are withdrawn, so its callers are refused'
            : '  its simulation objects continue to serve its callers'
        ]),
    `  reason: ${reason}`,
    `  issued ${at}`
  ]
}
