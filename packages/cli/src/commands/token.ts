import { defined, InstarError } from '@instar/core'
import { tokenNamePattern } from '@instar/node/control'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { PeerOptions } from '../options/global.js'
import { collect } from '../options/values.js'

export function addTokenCommands(service: Command): void {
  const token = service.command('token').description('manage the access tokens of HTTP callers').helpCommand(false)
  for (const add of [addTokenCreate, addTokenList, addTokenRevoke]) add(token)
}

function addTokenCreate(token: Command): void {
  token
    .command('create')
    .argument('<name>', 'a name for the caller, for example shop')
    .summary('create a token, and print its secret once')
    .description(
      'Creates an access token for HTTP calls to this peer, and prints its secret. The peer stores only a hash, so you cannot show the secret again. Callers send the secret as "Authorization: Bearer <secret>".'
    )
    .option('--class <name>', 'allow calls to this class only (default: any class)')
    .option('--method <name>', 'allow calls to this method only; may be repeated (default: all methods)', collect)
    .examples('instar service token create reader --class Notes --method list --data ./one')
    .run(async (io, name: string, options: PeerOptions & { readonly class?: string; readonly method?: string[] }) => {
      assertName(name)
      const request = { name, ...defined({ class: options.class, methods: options.method }) }
      const created = await withPeer(options, io, client => client.createToken(request))
      io.result(created, () => created.secret)
    })
}

function addTokenList(token: Command): void {
  token
    .command('list')
    .summary('list the tokens and what they may call')
    .description('Lists the access tokens for HTTP calls to this peer, without their secrets.')
    .examples('instar service token list --data ./one')
    .run(async (io, options: PeerOptions) => {
      const tokens = await withPeer(options, io, client => client.tokens())
      const rows = tokens.map(each => [each.name, each.class ?? 'any', each.methods?.join(', ') ?? 'all', each.created])
      io.result({ tokens }, () =>
        rows.length === 0 ? 'This peer has no token.' : io.table(['NAME', 'CLASS', 'METHODS', 'CREATED'], rows)
      )
    })
}

function addTokenRevoke(token: Command): void {
  token
    .command('revoke')
    .argument('<name>', 'the name of the token')
    .summary('revoke a token')
    .description('Revokes a token at once. The peer also closes the open requests and streams that use it.')
    .examples('instar service token revoke reader --data ./one')
    .run(async (io, name: string, options: PeerOptions) => {
      assertName(name)
      await withPeer(options, io, client => client.revokeToken(name))
      io.result({ revoked: name }, () => `Revoked the token ${name}.`)
    })
}

/** Keep an invalid name out of the error message, because the user may have typed the secret in its place. */
function assertName(name: string): void {
  if (!tokenNamePattern.test(name))
    throw new InstarError(
      'BadInput',
      'The name of a token must begin with a letter, and have at most 40 letters, digits, dots, dashes and underscores.'
    )
}
