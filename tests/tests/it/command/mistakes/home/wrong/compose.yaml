services:
  web:
    image: nginx:1.29
