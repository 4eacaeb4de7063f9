- name: chat
  url: https://chat.example/hook
  event: [failed]
