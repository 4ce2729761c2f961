// This page speaks centrifuge's JSON protocol itself, so that it needs no library. An application would use centrifuge-js.
// Whatever users have written enters the page only through append, which inserts a string as text.

const $ = selector => document.querySelector(selector)
const query = new URLSearchParams(location.search)
const name = query.get('name') || `guest-${Math.floor(Math.random() * 10000)}`
const channel = query.get('room') || 'lobby'

let socket
let lastID = 0
let wasSubscribed = false
const pending = new Map() // the promise of each command that awaits its reply, by ID

function element(tag, ...children) {
	const e = document.createElement(tag)
	e.append(...children)
	return e
}

// show adds a line to the messages, and keeps the last 1,000. It does not scroll while the user reads earlier lines.
function show(line) {
	const log = $('#messages')
	const atEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 20
	log.append(line)
	if (log.children.length > 1000) log.firstChild.remove()
	if (atEnd) log.scrollTop = log.scrollHeight
}

function notice(text) {
	const line = element('p', text)
	line.className = 'notice'
	show(line)
}

// call sends a command, and returns its result.
function call(method, request) {
	return new Promise((resolve, reject) => {
		if (socket.readyState !== WebSocket.OPEN) throw new Error('not connected')
		const id = ++lastID
		pending.set(id, {resolve: reply => resolve(reply[method]), reject})
		socket.send(JSON.stringify({id, [method]: request}))
	})
}

function receive(reply) {
	if (reply.id) {
		const {resolve, reject} = pending.get(reply.id)
		pending.delete(reply.id)
		if (reply.error) reject(new Error(reply.error.message))
		else resolve(reply)
	} else if (!reply.push) {
		socket.send('{}') // An empty reply is a ping.
	} else if (reply.push.pub) {
		const {info, data} = reply.push.pub
		show(element('p', element('bdi', info?.user ?? 'server'), ' ', data.text))
	} else if (reply.push.join || reply.push.leave) {
		listUsers()
	}
}

async function listUsers() {
	if ($('#send button').disabled) return
	const result = await call('presence', {channel}).catch(() => null) // The timer below tries again.
	if (!result) return
	const users = new Set(Object.values(result.presence ?? {}).map(client => client.user))
	$('#users').replaceChildren(...[...users].sort().map(user => element('li', user)))
}

async function subscribe() {
	await call('connect', {})
	await call('subscribe', {channel})
	if (wasSubscribed) notice('Reconnected. You may have missed messages.')
	wasSubscribed = true
	$('#status').textContent = `Connected to ${location.host}`
	$('#send button').disabled = false
	listUsers()
}

function connect() {
	let silence // The server pings every 25 seconds, so a longer silence means that the connection is dead.
	const heard = () => {
		clearTimeout(silence)
		silence = setTimeout(reconnect, 35000, 'no response')
	}
	const reconnect = reason => {
		clearTimeout(silence)
		socket.onclose = null
		socket.close()
		for (const {reject} of pending.values()) reject(new Error(reason))
		pending.clear()
		$('#status').textContent = `Disconnected: ${reason}. Reconnecting…`
		$('#send button').disabled = true
		$('#users').replaceChildren()
		setTimeout(connect, 500 + Math.random() * 2000) // at random, so that the clients of a server do not all return together
	}

	socket = new WebSocket(`${location.origin.replace('http', 'ws')}/ws?${new URLSearchParams({name})}`)
	heard()
	socket.onopen = () => subscribe().catch(error => socket.readyState === WebSocket.OPEN && reconnect(error.message))
	socket.onclose = event => reconnect(event.reason || 'connection failed')
	socket.onmessage = event => {
		heard()
		for (const line of event.data.split('\n')) if (line) receive(JSON.parse(line))
	}
}

$('#send').onsubmit = event => {
	event.preventDefault()
	const text = $('#send input').value
	$('#send input').value = ''
	call('publish', {channel, data: {text}}).catch(error => notice(`Not confirmed (${error.message}): ${text}`))
}

$('#enter [name=name]').value = name
$('#enter [name=room]').value = channel
addEventListener('pagehide', () => socket.close()) // A browser may otherwise keep the socket open for its back button.
setInterval(listUsers, 3000) // A server that crashes publishes no leaves for its clients.
connect()
