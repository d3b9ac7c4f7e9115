import { correctWaitingLists, createWaitingListsUpgrade, FutureGroups } from '../bases/waiting-lists.js'
import type { Mistake } from '../mistake.js'

class Leads extends FutureGroups {
  override async joinAll(show: string, [leader, ...others]: string[]): Promise<void> {
    await this.ctx.delegate.join(show, leader!.trim())
    await super.joinAll(show, others)
  }
}

export default {
  planted: 'a simulation object assumes that a list is not empty',
  needs: 'edge cases',
  found: {
    kind: 'type',
    naming: /joinAll\(".*", \[\]\)[^]*Leads\.joinAll in the future simulation object of version 2 threw/
  },
  wrong: createWaitingListsUpgrade({ future: Leads }),
  corrected: correctWaitingLists
} satisfies Mistake
