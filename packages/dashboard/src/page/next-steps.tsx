import type { OperatorAction, RollOut } from '@instar/node/control'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { ask, useNetwork } from './api.js'
import { Advice, Badge, Card, Command, PeerLink, Words, Facts } from './elements.js'

/** Shows what people can do about a version: buttons for this peer, and commands for the whole network. */
export function NextSteps({ rollOut }: { rollOut: RollOut }) {
  const { status, nameOf, withNames } = useNetwork()
  const { peers, commands, outcome, version } = rollOut
  const own = peers.find(each => each.peer === status.peer)
  const { title, approval } = status.versions.find(each => each.version === version) ?? {}
  const isStuck = outcome === 'paused' || outcome === 'stopped'
  const here = own && (
    <Card key="here" title="This peer" aside={<Badge state={own.state} />}>
      <p>
        <PeerLink peer={own.peer} /> runs version {own.running}.
      </p>
      {own.detail !== undefined && (
        <p class="muted sentence">
          {own.state === 'waiting' ? <Advice text={withNames(own.detail)} /> : <Words text={own.detail} />}
        </p>
      )}
      {status.limits?.map(({ group, limit, membersCount, down }) => (
        <p class="muted">
          In {group === undefined ? 'its cluster' : `group ${group}`}, {limit} of {membersCount} may be down. Down now:{' '}
          {down.map(nameOf).join(', ') || 'none'}.
        </p>
      ))}
      {approval && (
        <Facts
          of={{
            Title: title,
            Notes: approval.notes !== '' && <span class="notes">{approval.notes}</span>,
            Includes: approval.includes,
            'Skips version': approval.skips?.join(', '),
            Loss: approval.loss,
            Warnings: approval.warnings?.join(' '),
            Pause: approval.pause,
            Rollback: approval.back
          }}
        />
      )}
      <Actions key={version} rollOut={rollOut} />
    </Card>
  )
  const everywhere = commands.length > 0 && (
    <Card key="everywhere" title={isStuck ? 'What to do next' : 'Whole network'}>
      {commands.map(({ purpose, command }) => (
        <div key={command}>
          <h3>{purpose}</h3>
          <Command command={command} />
        </div>
      ))}
      <p class="muted small">Run {commands.length === 1 ? 'this' : 'one of these'} where the signing keys are.</p>
    </Card>
  )
  return <div class="stack">{isStuck ? [everywhere, here] : [here, everywhere]}</div>
}

function Actions({ rollOut: { actions, version } }: { rollOut: RollOut }) {
  const [chosen, setChosen] = useState<OperatorAction>()
  // The question ends with the offer. A late "Upgrade anyway" would turn off the health checks of a trial that has begun meanwhile.
  const unconfirmed = actions.find(each => each.label === chosen?.label)
  useLayoutEffect(() => {
    if (unconfirmed === undefined) setChosen(undefined)
  })
  const [error, setError] = useState('')
  const perform = ({ path, body }: OperatorAction): void => {
    setError('')
    ask(path, body).catch((thrown: unknown) => setError((thrown as Error).message))
  }
  return (
    <>
      <div class="controls">
        {actions.map(action => (
          <button
            key={action.label}
            title={action.effect}
            // The second click of a double click would hit the button that has replaced this one.
            onClick={({ detail }) => detail < 2 && (action.isRisky ? setChosen : perform)(action)}
          >
            {action.label}
            {action.isRisky && '…'}
          </button>
        ))}
      </div>
      {error !== '' && (
        <p class="banner failed" role="alert">
          <Advice text={error} />
        </p>
      )}
      {unconfirmed && (
        <Confirmation
          action={unconfirmed}
          version={version}
          onEnd={isConfirmed => {
            setChosen(undefined)
            if (isConfirmed) perform(unconfirmed)
          }}
        />
      )}
    </>
  )
}

function Confirmation({
  action,
  version,
  onEnd
}: {
  action: OperatorAction
  version: number
  onEnd: (isConfirmed: boolean) => void
}) {
  const { status, nameOf } = useNetwork()
  const dialog = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => dialog.current?.showModal(), [])
  return (
    <dialog
      ref={dialog}
      class="card"
      aria-labelledby="question"
      onClose={event => onEnd(event.currentTarget.returnValue === 'yes')}
    >
      <h2 id="question">
        {action.label}: version {version} at {nameOf(status.peer)}
      </h2>
      <p>{action.effect}</p>
      <div class="controls pager">
        <button onClick={() => dialog.current?.close()}>Cancel</button>
        <button class="primary" onClick={() => dialog.current?.close('yes')}>
          {action.label}
        </button>
      </div>
    </dialog>
  )
}
