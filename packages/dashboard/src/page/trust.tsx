import { useNetwork } from './api.js'
import {
  Badge,
  Card,
  CopyableCommand,
  formatDateTime,
  Heading,
  RelativeTime,
  Table,
  UntrustedText
} from './elements.js'

const short = (hex: string): string => hex.slice(0, 8)

export function TrustView() {
  const { trust, network, expiries } = useNetwork().status
  const release = (version: number) => (
    <a class="unbroken" href={`#/releases/${version}`}>
      Version {version}
    </a>
  )
  const renewals = expiries.map(({ what, expires, isDue, renew }) => [
    <p class="sentence">
      <UntrustedText text={what} /> {isDue && <Badge state="failed" text="renew now" />}
    </p>,
    <RelativeTime at={expires} />,
    <span class="muted">{formatDateTime(expires)}</span>,
    <CopyableCommand command={renew} />
  ])
  const halts = trust.halts.map(({ version, reason, at, signedBy }) => [
    release(version),
    <UntrustedText text={reason} />,
    <RelativeTime at={at} />,
    signedBy.map(short).join(', ')
  ])
  const forks = trust.forkSides.map(({ version, descriptor, signedBy }) => [
    release(version),
    <code>{descriptor}</code>,
    signedBy.map(short).join(', ')
  ])
  return (
    <>
      <Heading title="Trust">
        What the keys of network {short(network)} have signed, and for how long it is valid.
      </Heading>
      <Card title="What expires when">
        <Table head={['What', 'Expires', 'Date', 'Renew with']} rows={renewals} empty="Nothing expires." />
      </Card>
      <Card title="Halts">
        <Table head={['Release', 'Reason', 'Halted', 'Signed by']} rows={halts} empty="No version is halted." />
      </Card>
      <Card title="Forks">
        <Table
          head={['Release', 'Descriptor', 'Signed by']}
          rows={forks}
          empty="No two signed releases have the same number."
        />
      </Card>
    </>
  )
}
