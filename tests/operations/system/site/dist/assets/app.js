// The application of docs/gateway/site.md: logs in once, and calls both services on the other domain.

const call = async (path, options) => (await fetch(`https://api.example.com${path}`, options)).json();

if (!sessionStorage.token) {
  const body = JSON.stringify({ username: "alice", password: "secret" });
  const login = await call("/auth/login", { method: "POST", headers: { "content-type": "application/json" }, body });
  sessionStorage.token = login.data.access_token;
}
const me = await call("/me", { headers: { authorization: `Bearer ${sessionStorage.token}`, "x-user-id": "root" } });
document.body.textContent = `${me.name} (${me.scopes}): ${await call("/products")}`;
