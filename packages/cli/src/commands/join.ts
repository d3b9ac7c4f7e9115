import { defined, InstarError, parseTicket, type Labels } from '@instar/core'
import type { Command } from '../command.js'
import type { Io } from '../io.js'
import { adoptHelp, copyHelp, maybeAdopt, type AdoptOptions } from '../options/adopt.js'
import { addJsonOption, type JsonOptions } from '../options/common.js'
import { dataDirectoryOf } from '../options/data-directory.js'
import { addListenerOptions, listenersOf, type ListenerOptions } from '../options/listeners.js'
import { collectLabels } from '../options/labels.js'
import { collect, parseCount } from '../options/numbers.js'
import { runPeer } from '../peer/run-peer.js'

interface Options extends AdoptOptions, JsonOptions, ListenerOptions {
  readonly data?: string
  readonly listen?: readonly string[]
  readonly announce?: readonly string[]
  readonly class?: string
  readonly group?: readonly string[]
  readonly label?: Labels
  readonly allowPrograms?: true
}

export function addJoin(program: Command): void {
  const command = program
    .command('join')
    .argument(
      '<ticket>',
      'a ticket from any peer of the network (see instar ticket), or - to read it from standard input'
    )
    .description(
      'Starts a new peer that joins the network of the ticket. The peer verifies the trust documents, fetches the code and runs until Ctrl-C. For later starts, use instar peer start. If all other peers have changed their addresses, run instar join with a new ticket on the existing data directory: the peer keeps its state and uses the new addresses. If the ticket contains an invitation, the peer is also admitted, until the invitation expires. A ticket with an invitation is a secret, so you must pass it on standard input.'
    )
    .option('--data <dir>', 'data directory of the new peer (default: $INSTAR_DATA, or .instar in this folder)')
    .option(
      '--class <name>',
      'the class that the peer runs (default: the class in the invitation, or the only class of the network)'
    )
    .option('--adopt <dir>', adoptHelp)
    .option('--copy', copyHelp)
    .option(
      '--adopt-version <number>',
      'with --adopt: the version that wrote the imported data (default: 1)',
      parseCount
    )
    .option('--group <name>', 'a replica group that the peer joins; may be repeated', collect)
    .option(
      '--label <name=value>',
      'a label that upgrade schedules can use to select peers, for example region=eu; may be repeated',
      collectLabels
    )
    .option(
      '--listen <multiaddr>',
      'address to listen on; may be repeated (default: a free port on all interfaces)',
      collect
    )
    .option(
      '--announce <multiaddr>',
      'address at which other peers reach this peer, for example behind a router; may be repeated',
      collect
    )
    .option(
      '--allow-programs',
      'allow versions that run as external programs; a program has all rights of the user that runs the peer'
    )
    .examples('instar ticket --data ./one --keys ./keys | instar join - --data ./two')
    .run(async (io, argument: string, options: Options) => {
      const ticket = await ticketOf(argument, io)
      const dataDirectory = dataDirectoryOf(options, io)
      await maybeAdopt(options, dataDirectory, io)
      await runPeer(io, {
        dataDirectory,
        ticket,
        ...defined({
          className: options.class,
          listen: options.listen,
          announce: options.announce,
          ...listenersOf(options),
          allowPrograms: options.allowPrograms,
          groups: options.group,
          labels: options.label
        })
      })
    })
  addListenerOptions(command)
  addJsonOption(command)
}

/** Reads the ticket. @throws InstarError BadTicket, or BadInput for an invitation on the command line */
async function ticketOf(argument: string, io: Io): Promise<string> {
  if (argument === '-') {
    const ticket = await (io.canAsk ? io.askSecret('Ticket: ') : io.readLine())
    parseTicket(ticket)
    return ticket
  }
  // Refuse an invitation as an argument: it is secret, and every user of this machine can read command lines.
  if (parseTicket(argument).invitation !== undefined)
    throw new InstarError(
      'BadInput',
      'This ticket contains a secret invitation, and other users of this machine can read command lines. Pass it on standard input: instar join - < ticket.txt'
    )
  return argument
}
