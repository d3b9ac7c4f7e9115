import { signAndPublish, type MakeProposal, type SignAndPublishOptions } from '../authoring/sign-and-publish.js'
import type { Command } from '../command.js'
import { parseVersion } from '../options/numbers.js'
import { addOfferOptions, addWaitOption, addYesOption } from '../options/proposal.js'

interface Options extends SignAndPublishOptions {
  readonly reason: string
  readonly unload?: true
}

export function addHalt(program: Command): void {
  const halt = addOne(program, {
    order: 'halt',
    description:
      'Stops a bad version in the whole network. Peers no longer load the version or upgrade to it. A peer rolls back if it still runs the version on trial. A peer that has already committed the version keeps running it. The halt takes effect within seconds, even if the trust documents have expired. If your keystore has enough halt keys, the command publishes the halt at once. Otherwise it writes a proposal for the other signers.',
    examples: [
      'instar halt 3 --reason "loses colours under load" --keys ./keys',
      'instar halt 3 --reason "leaks memory" --unload --yes --keys ./keys'
    ]
  })
  halt.option(
    '--unload',
    'also unload the halted code on peers that have not upgraded yet; those peers then refuse calls to the halted version'
  )
}

export function addResume(program: Command): void {
  addOne(program, {
    order: 'resume',
    description:
      'Continues a roll-out that is halted, or paused after a failure. The peers at which the version has failed try it again, but no longer hold up the others. To retry a version at a single peer, use instar upgrade resume.',
    examples: ['instar resume 3 --reason "it was the disk" --keys ./keys']
  })
}

interface Words {
  readonly order: 'halt' | 'resume'
  readonly description: string
  readonly examples: readonly string[]
}

function addOne(program: Command, { order, description, examples }: Words): Command {
  const command = program
    .command(order)
    .argument('<version>', `the version to ${order}`, parseVersion)
    .description(description)
    .requiredOption('--reason <text>', 'your reason, shown to all operators; at most 300 characters')
    .option('--keys <dir>', 'a keystore with a halt key; without it, the command writes an unsigned proposal')
    .examples(...examples)
    .run(async (io, version: number, options: Options) => {
      const { orderFor, propose } = await import('@instar/signer')
      const { reason, unload = false } = options
      const make: MakeProposal = async init => {
        const orders = [orderFor(init.trusted, { version, order, reason, unload, nowMs: init.nowMs })]
        return propose('halt', { orders }, init)
      }
      await signAndPublish(make, options, io)
    })
  return addOfferOptions(
    addWaitOption(addYesOption(command), 'until other peers have received the change'),
    `${order}.json`
  )
}
