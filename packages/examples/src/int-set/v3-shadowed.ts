import { callsOf, defineUpgrade, type Shadowed } from '@instar/simulator-runtime'
import { colorSet, countingColorSet } from './contracts.ts'
import direct, { ForwardingColorSet } from './v3.ts'

// The two classes below forward all calls to the other version. They still need `$…` methods, although they have no state to update. These
// methods pass each command on to any third version that the peer serves.

class PastColorSet extends ForwardingColorSet {
  $insertColor({ args }: Shadowed<typeof countingColorSet, 'insertColor'>) {
    return [callsOf(colorSet).insertColor(...args)]
  }

  $delete({ args }: Shadowed<typeof countingColorSet, 'delete'>) {
    return [callsOf(colorSet).delete(...args)]
  }
}

class FutureCountingColorSet extends ForwardingColorSet {
  $insertColor({ args }: Shadowed<typeof colorSet, 'insertColor'>) {
    return [callsOf(countingColorSet).insertColor(...args)]
  }

  $delete({ args }: Shadowed<typeof colorSet, 'delete'>) {
    return [callsOf(countingColorSet).delete(...args)]
  }
}

export default defineUpgrade({
  from: colorSet,
  to: direct.to,
  future: {
    model: 'shadowed',
    implementation: FutureCountingColorSet,
    disallow: { countByColor: 'a colour set cannot list its elements: counting starts when this peer is upgraded' }
  },
  past: { model: 'shadowed', implementation: PastColorSet },
  transform: direct.transform as NonNullable<typeof direct.transform>
})
