import { describeTokenScope, encodeTicket, InstarError, omitUndefined, parseTicket, type Token } from '@instar/formats'
import type { TrustState } from '@instar/signer/internal'
import { Option } from 'commander'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import type { Io } from '../io.js'
import type { PeerCommandOptions } from '../options/global.js'
import { collectOptionValues, parseDuration } from '../options/values.js'
import { createCommandOutput } from '../output/output.js'
import { addAdmissionOptions, publishAdmissionChange, type SignAndPublishOptions } from '../signing/sign-and-publish.js'
import { assertClassIsKnown } from '../trust/keystore.js'
import { assertTokenName, createToken, withTokenLifetime } from '../trust/new-token.js'
import { fetchTrustState, fetchVerifiedTrust } from '../trust/fetch-trust.js'

interface RenewOptions extends SignAndPublishOptions {
  readonly expires?: number
}

interface CreateOptions extends RenewOptions {
  readonly scope?: 'read' | 'write'
  readonly method?: string[]
  readonly class?: string
  readonly ticket?: true
}

export function addTokenCommands(service: CliCommand): void {
  const token = service.command('token').description('manage the tokens with which clients call').helpCommand(false)
  for (const add of [addTokenCreate, addTokenList, addTokenRenew, addTokenRevoke]) add(token)
}

function addTokenCreate(token: CliCommand): void {
  const command = token
    .command('create')
    .argument('<name>', 'a name for the caller, for example shop; the service sees it as token:shop')
    .summary('create a token, and print its secret once')
    .description(
      'Creates a token that works at every peer, over HTTP and libp2p. The command signs and publishes the next admission document, which lists the token without its secret. Only the secret goes to standard output, and you cannot show it again. HTTP callers send it as "Authorization: Bearer <secret>".'
    )
    .addOption(
      new Option(
        '--scope <scope>',
        'read allows all queries, write all methods (default: write, unless you give --method)'
      ).choices(['read', 'write'])
    )
    .option('--method <name>', 'allow this method; may be repeated', collectOptionValues)
    .option('--class <name>', 'allow calls to this class only (default: any class)')
    .option('--expires <duration>', 'how long the token is valid (default: two years)', parseDuration)
    .option(
      '--ticket',
      'print a connection string, which contains the secret and a ticket, for @instar/client and instar call'
    )
    .examples(
      'instar service token create reader --scope read --keys ./keys',
      'instar service token create shop --method order --expires 30d --ticket --keys ./keys > shop.ticket'
    )
    .run(runTokenCreate)
  addAdmissionOptions(command, 'token.json')
}

async function runTokenCreate(io: Io, name: string, options: CreateOptions): Promise<void> {
  const { method: methods, scope = methods === undefined ? 'write' : undefined } = options
  if (scope === 'write' && methods !== undefined)
    throw new InstarError('BadInput', '--scope write allows all methods: leave it out to allow only those of --method.')
  const { token, secret } = createToken(
    { name, ...omitUndefined({ scope, methods, class: options.class }) },
    io.now(),
    options.expires
  )
  const ticket = await withControlClient(options, io, async client => {
    if (options.class !== undefined) assertClassIsKnown(options.class, (await fetchVerifiedTrust(client, io.now())).log)
    if (methods !== undefined) await assertMethodsExist(methods, client, options)
    return encodeTicket({ ...parseTicket(await client.ticket()), token: secret })
  })
  const change = async (trusted: TrustState) => {
    if ((await loadTokens(trusted)).has(name))
      throw new InstarError(
        'BadInput',
        `The token ${name} exists already: renew it, revoke it, or choose another name.`
      )
    return { tokens: [token] }
  }
  const stderrIo = io.isJson ? io : { ...io, out: io.err, ...createCommandOutput({ ...io, out: io.err }, {}) }
  // Print the secret as soon as the proposal is saved, before it is published. If publishing fails, the user already has the secret, and
  // can publish the saved file later.
  const onSaved = (): void => {
    stderrIo.line('Keep this secret. It works once the proposal is published, and cannot be shown again.')
    io.result({ ...token, secret, ticket }, () => (options.ticket === true ? ticket : secret))
  }
  await publishAdmissionChange(change, { ...options, onSaved }, stderrIo)
}

/**
 * Checks that each of these methods exists in a served version.
 * @throws InstarError BadInput if a method does not
 */
async function assertMethodsExist(
  methods: readonly string[],
  client: ControlClient,
  options: CreateOptions
): Promise<void> {
  const { running, served: [low, high] = [running.version, running.version] } = await client.status()
  const contractAt = (version?: number) =>
    client.contract({ version, class: options.class, timeoutMs: options.timeout })
  const { className, methods: current } = await contractAt()
  const known = new Set(current.map(each => each.name))
  for (let version = low; version <= high && methods.some(name => !known.has(name)); version++) {
    // Ignore an error, because with `--class` the request can go to a peer that does not serve this version.
    const contract = await contractAt(version).catch(() => undefined)
    for (const { name } of contract?.methods ?? []) known.add(name)
  }
  const unknown = methods.find(name => !known.has(name))
  if (unknown !== undefined)
    throw new InstarError(
      'BadInput',
      `${className} has no method ${unknown}: ${known.size === 0 ? 'it declares none, so use --scope' : `choose from ${[...known].join(', ')}`}.`
    )
}

function addTokenList(token: CliCommand): void {
  token
    .command('list')
    .summary('list the tokens and what they may call')
    .description('Lists the tokens of the network, without their secrets.')
    .examples('instar service token list --data ./one')
    .run(async (io, options: PeerCommandOptions) => {
      const trusted = await withControlClient(options, io, fetchTrustState)
      const tokens = [...(await loadTokens(trusted)).values()]
      const describeProblem = ({ expires }: Token): string =>
        Date.parse(expires) <= io.now()
          ? 'expired'
          : trusted.admission === undefined
            ? 'waits for instar network renew --role admission'
            : ''
      const rows = tokens.map(each => [
        each.name,
        describeTokenScope(each),
        each.expires,
        io.style('yellow', describeProblem(each))
      ])
      io.result({ tokens }, () =>
        rows.length === 0 ? 'The network has no token.' : io.table(['NAME', 'MAY CALL', 'EXPIRES', ''], rows)
      )
    })
}

function addTokenRenew(token: CliCommand): void {
  const command = token
    .command('renew')
    .argument('<name>', 'the name of the token')
    .summary('give a token a new expiry')
    .description(
      'Gives a token a new expiry, even if it has expired. Its secret stays the same, so its clients need no change.'
    )
    .option(
      '--expires <duration>',
      'how long the token is valid from now (default: as before, at most two years)',
      parseDuration
    )
    .examples('instar service token renew reader --keys ./keys')
    .run(async (io, name: string, options: RenewOptions) => {
      await publishAdmissionChange(
        async trusted => ({ tokens: [withTokenLifetime(await findToken(name, trusted), io.now(), options.expires)] }),
        options,
        io
      )
    })
  addAdmissionOptions(command, 'token.json')
}

function addTokenRevoke(token: CliCommand): void {
  const command = token
    .command('revoke')
    .argument('<name>', 'the name of the token')
    .summary('revoke a token')
    .description(
      'Revokes a token. Each peer that receives the change refuses further calls, also on open connections, and closes the HTTP streams that use the token.'
    )
    .examples('instar service token revoke reader --keys ./keys')
    .run((io, name: string, options: SignAndPublishOptions) =>
      publishAdmissionChange(async trusted => ({ revokeTokens: [(await findToken(name, trusted)).name] }), options, io)
    )
  addAdmissionOptions(command, 'token.json')
}

async function loadTokens(trusted: TrustState): Promise<ReadonlyMap<string, Token>> {
  return (await import('@instar/signer/internal')).latestAdmissionRules(trusted).tokens
}

async function findToken(name: string, trusted: TrustState): Promise<Token> {
  assertTokenName(name)
  const token = (await loadTokens(trusted)).get(name)
  if (token !== undefined) return token
  throw new InstarError('BadInput', `The network has no token ${name}: instar service token list shows the names.`)
}
