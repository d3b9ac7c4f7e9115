import type { Suite } from '../suite.js'
import { measureFirstUpdate } from './first-update.js'
import { measurePrograms } from './program-releases.js'

export const spreadSuite: Suite = {
  name: 'spread',
  summary: 'the time and the bytes that a release needs to reach all peers',
  async run(context) {
    await measurePrograms(context)
    await measureFirstUpdate(context)
  }
}
