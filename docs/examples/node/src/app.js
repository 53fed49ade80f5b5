function connect() {
  const socket = new WebSocket(`${location.origin.replace("http", "ws")}/time`);
  socket.onmessage = (event) => (document.querySelector("time").textContent = event.data);
  socket.onclose = () => setTimeout(connect, 1000);
}

connect();
