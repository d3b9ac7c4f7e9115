// Version 2 of the courier calls its write `post`, and has other keys. Its queued calls still use the contract of version 1.

import { callsOf, defineClass, defineContract, defineUpgrade, type Shadowed } from '@instar/simulator-runtime'
import { Courier, courier } from './courier.js'

const { send, ...unchanged } = courier.methods
const poster = defineContract('Courier', { ...unchanged, post: send })

class Poster extends Courier {
  protected override readonly prefix = 'v2/'

  post(receiver: string): Promise<number> {
    return this.send(receiver)
  }
}

class FuturePoster extends Poster {
  async $send({ args: [receiver] }: Shadowed<typeof courier, 'send'>) {
    const number = await this.countSent(receiver)
    return [callsOf(poster).post(receiver).answering(number)]
  }

  async $receive({ args }: Shadowed<typeof courier, 'receive'>) {
    await this.receive(...args)
    return [callsOf(poster).receive(...args)]
  }
}

class PastCourier extends Courier {
  async $post({ args: [receiver] }: Shadowed<typeof poster, 'post'>) {
    const number = await this.countSent(receiver)
    return [callsOf(courier).send(receiver).answering(number)]
  }

  async $receive({ args }: Shadowed<typeof poster, 'receive'>) {
    await this.receive(...args)
    return [callsOf(courier).receive(...args)]
  }
}

export const posterClass = defineClass(poster, Poster, { calls: [courier] })

export default defineUpgrade({
  from: courier,
  to: posterClass,
  twin: {
    map: ({ key, value }, { newState }) => newState.put(`v2/${key}`, value),
    future: FuturePoster,
    past: PastCourier
  }
})
